// Runs redrives and purges in the background. Each affects only the letters that it counted before it was confirmed.
import { randomUUID } from 'node:crypto';
import { ConfigurationError, PulseworkError, toError } from '../../../core/base/errors.js';
import type { Clock } from '../../../ports/clock.js';
import type { LogFields, Logger } from '../../../ports/logger.js';
import type { DeadLetters } from '../dead-letters.js';
import { checkQuery } from '../query.js';
import type { DeadLetterResult, RedriveOptions } from '../types.js';
import type { LetterBrowser } from './letter-browser.js';
import { addProgress, combinedCount } from './change-totals.js';
import { targetOf } from './change-target.js';
import type { ChangeRequest, ChangeSettings, LetterChange } from './types.js';

const MAX_JOBS = 50;

export interface LetterChangesDependencies {
  readonly browser: LetterBrowser;
  readonly letters: () => DeadLetters;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Whether each redrive starts and closes the application's plugins, so that only one may run handlers at a time. */
  readonly startsPlugins: boolean;
}

interface Job {
  change: LetterChange;
  /** One call per topic, so that each holds only its own topic and has its own count. */
  calls: readonly (RedriveOptions & { readonly topic: string })[];
  readonly abort: AbortController;
  running?: Promise<void> | undefined;
}

export class LetterChanges {
  readonly #deps: LetterChangesDependencies;
  readonly #jobs: Map<string, Job> = new Map();
  #isClosed = false;

  constructor(deps: LetterChangesDependencies) {
    this.#deps = deps;
  }

  /** The confirmed changes, newest first. */
  list(): LetterChange[] {
    return [...this.#jobs.values()]
      .flatMap(({ change }) => (change.confirmedAtMs === undefined ? [] : change))
      .reverse();
  }

  get(id: string): LetterChange {
    return this.#job(id).change;
  }

  /** Starts counting, and changes nothing. @throws ConfigurationError, PulseworkError ILLEGAL_STATE */
  async prepare(request: ChangeRequest): Promise<LetterChange> {
    const { action, group, id: letter, ids, search, payload } = request;
    const { options, ...target } = await targetOf(request, this.#deps.browser);
    checkQuery(action, options);
    const change: LetterChange = {
      id: randomUUID(),
      action,
      group,
      letter,
      ids,
      search,
      ...target,
      isEdited: payload !== undefined,
      state: 'counting',
    };
    this.#requireIdle(change);
    this.#evictFinishedJob();
    const calls = change.topics.map((topic) => ({ ...options, topic }));
    const job: Job = { change, calls, abort: new AbortController() };
    this.#jobs.set(change.id, job);
    job.running = this.#run(job, true, (results) => {
      job.calls = calls
        .map((call, index) => ({ ...call, snapshot: results[index]?.snapshot, limit: results[index]?.selected }))
        .filter(({ limit }) => limit !== 0);
      return { state: 'counted', counted: combinedCount(results), progress: undefined };
    });
    return change;
  }

  /** Repeating a confirmation has no effect. @throws ConfigurationError, PulseworkError ILLEGAL_STATE */
  confirm(id: string, settings: ChangeSettings = {}): LetterChange {
    const job = this.#job(id);
    const { change } = job;
    if (change.confirmedAtMs !== undefined) return change;
    if (change.state !== 'counted' || change.counted?.selected === 0)
      throw conflict(`no letters were counted for this ${change.action}`);
    const calls = change.action === 'redrive' ? job.calls.map((call) => ({ ...call, ...settings })) : job.calls;
    for (const call of calls) checkQuery(change.action, call);
    this.#requireIdle(change);
    job.calls = calls;
    job.change = { ...change, state: 'running', confirmedAtMs: this.#deps.clock.now() };
    job.running = this.#run(job, false, () => ({ state: 'done' }));
    return job.change;
  }

  /** Running handlers finish, and the other letters stay in place. */
  cancel(id: string): LetterChange {
    const job = this.#job(id);
    job.abort.abort();
    if (job.running !== undefined) job.change = { ...job.change, state: 'cancelling' };
    else if (job.change.state === 'counted') job.change = { ...job.change, state: 'cancelled' };
    return job.change;
  }

  /** Cancels every change, and waits for those that have begun to process letters. */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (const id of this.#jobs.keys()) this.cancel(id);
    await Promise.all(this.list().map(async ({ id, progress }) => progress && this.#job(id).running));
  }

  async #run(
    job: Job,
    dryRun: boolean,
    finish: (results: readonly DeadLetterResult[]) => Partial<LetterChange>,
  ): Promise<void> {
    const { browser, letters, logger } = this.#deps;
    const { action } = job.change;
    const update = (fields: Partial<LetterChange>): void => void (job.change = { ...job.change, ...fields });
    const { signal } = job.abort;
    const results: DeadLetterResult[] = [];
    const onProgress: RedriveOptions['onProgress'] = (current) =>
      update({ progress: results.reduce(addProgress, current) });
    try {
      for (const call of job.calls) {
        if (results.at(-1)?.interrupted === true) break;
        const options = { ...call, dryRun, signal, onProgress };
        results.push(await browser.reserve(call.topic, !dryRun, () => letters()[action](options)));
      }
      update(results.at(-1)?.interrupted === true ? { state: 'cancelled' } : finish(results));
    } catch (error) {
      update({
        state: 'failed',
        error: error instanceof ConfigurationError ? error.problems.join('; ') : toError(error).message,
      });
    }
    job.running = undefined;
    const { state, progress, error } = job.change;
    if (!dryRun)
      logger[state === 'failed' ? 'error' : 'info'](`dead letter ${action} ended`, {
        ...changeLogFields(job.change),
        state,
        ...progress,
        error,
      });
  }

  #requireIdle(change: LetterChange): void {
    if (this.#isClosed) throw conflict('the dashboard is shutting down');
    const startsPlugins = ({ counted }: LetterChange): boolean =>
      this.#deps.startsPlugins && counted?.routes.handler !== undefined;
    for (const { change: other, running } of this.#jobs.values()) {
      if (running === undefined || other.confirmedAtMs === undefined) continue;
      if (
        other.topics.some((topic) => change.topics.includes(topic)) ||
        (startsPlugins(other) && startsPlugins(change))
      )
        throw conflict(`a ${other.action} of ${other.topics.join(', ')} is running; wait for it or cancel it`);
    }
  }

  #evictFinishedJob(): void {
    if (this.#jobs.size < MAX_JOBS) return;
    const oldest = [...this.#jobs.values()].find(({ running }) => running === undefined);
    if (oldest === undefined) throw conflict('too many redrives and purges are running; wait for one to finish');
    this.#jobs.delete(oldest.change.id);
  }

  #job(id: string): Job {
    const job = this.#jobs.get(id);
    if (job === undefined)
      throw conflict('this redrive or purge has expired, or the server has restarted; start it again');
    return job;
  }
}

/** Says what a change selected. Every text from a letter is redacted. */
export function changeLogFields(change: LetterChange): LogFields {
  const { id, action, topics, handler, group, cause, fingerprint, search, letter, ids, isEdited, counted } = change;
  const selection = { topic: topics.join(', '), handler, group, cause, fingerprint, search, letter, ids };
  const reasons = counted?.reasons?.map(({ count, reason }) => `${count}: ${reason}`);
  return { change: id, operation: action, ...selection, isEdited, letters: counted?.selected, reasons };
}

function conflict(message: string): PulseworkError {
  return new PulseworkError('ILLEGAL_STATE', message);
}
