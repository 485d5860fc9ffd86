// Runs redrives and purges in the background. Each affects only the letters that it counted before it was confirmed.
import { randomUUID } from 'node:crypto';
import { ConfigurationError, PulseworkError, toError } from '../../../../core/base/errors.js';
import type { Clock } from '../../../../ports/clock.js';
import type { LogFields, Logger } from '../../../../ports/logger.js';
import type { DeadLetters } from '../dead-letters.js';
import { checkQuery } from '../query.js';
import type { DeadLetterResult, RedriveOptions } from '../types.js';
import type { LetterBrowser } from './letter-browser.js';
import { addProgress, mergeDryRunResults } from './job-totals.js';
import { resolveJobTarget } from './job-target.js';
import type { RedriveOrPurgeRequest, RedriveSettings, RedriveOrPurgeJob } from './types.js';

const MAX_JOBS = 50;

export interface RedriveOrPurgeDependencies {
  readonly browser: LetterBrowser;
  readonly getDeadLetters: () => DeadLetters;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Whether each redrive starts and closes the application's plugins, so that only one may run handlers at a time. */
  readonly redriveStartsPlugins: boolean;
}

interface JobEntry {
  status: RedriveOrPurgeJob;
  /** One call per topic, so that each holds only its own topic and has its own count. */
  optionsPerTopic: readonly (RedriveOptions & { readonly topic: string })[];
  readonly abort: AbortController;
  runPromise?: Promise<void> | undefined;
}

export class RedriveOrPurgeJobs {
  readonly #deps: RedriveOrPurgeDependencies;
  readonly #jobs: Map<string, JobEntry> = new Map();
  #isClosed = false;

  constructor(deps: RedriveOrPurgeDependencies) {
    this.#deps = deps;
  }

  /** The confirmed changes, newest first. */
  list(): RedriveOrPurgeJob[] {
    return [...this.#jobs.values()]
      .flatMap(({ status }) => (status.confirmedAtMs === undefined ? [] : status))
      .reverse();
  }

  get(id: string): RedriveOrPurgeJob {
    return this.#requireJob(id).status;
  }

  /** Starts counting, and changes nothing. @throws ConfigurationError, PulseworkError ILLEGAL_STATE */
  async startDryRun(request: RedriveOrPurgeRequest): Promise<RedriveOrPurgeJob> {
    const { action, group, id: letter, ids, search, payload } = request;
    const { options, ...target } = await resolveJobTarget(request, this.#deps.browser);
    checkQuery(action, options);
    const change: RedriveOrPurgeJob = {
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
    this.#assertNoConflictingJob(change);
    this.#evictFinishedJob();
    // The count includes the letters of ordered handlers, so that the confirmation can ask about them.
    const counting = action === 'redrive' ? { ...options, allowReordering: true } : options;
    const calls = change.topics.map((topic) => ({ ...counting, topic }));
    const job: JobEntry = { status: change, optionsPerTopic: calls, abort: new AbortController() };
    this.#jobs.set(change.id, job);
    job.runPromise = this.#run(job, true, (results) => {
      job.optionsPerTopic = calls.flatMap((call, index) => {
        const { snapshot, selected = 0, skipped = 0 } = results[index] ?? {};
        return selected === 0 ? [] : { ...call, snapshot, limit: selected + (action === 'purge' ? skipped : 0) };
      });
      return { state: 'counted', counted: mergeDryRunResults(results), progress: undefined };
    });
    return change;
  }

  /** Repeating a confirmation has no effect. @throws ConfigurationError, PulseworkError ILLEGAL_STATE */
  confirm(id: string, settings: RedriveSettings = {}): RedriveOrPurgeJob {
    const job = this.#requireJob(id);
    const { status } = job;
    if (status.confirmedAtMs !== undefined) return status;
    if (status.state !== 'counted' || status.counted?.selected === 0) {
      throw conflictError(`no letters were counted for this ${status.action}`);
    }
    if (status.counted?.reordered !== undefined && settings.allowReordering !== true) {
      throw conflictError('the handler has "ordering"; confirm that later messages of these keys may have run');
    }
    const calls =
      status.action === 'redrive' ? job.optionsPerTopic.map((call) => ({ ...call, ...settings })) : job.optionsPerTopic;
    for (const call of calls) checkQuery(status.action, call);
    this.#assertNoConflictingJob(status);
    job.optionsPerTopic = calls;
    job.status = { ...status, state: 'running', confirmedAtMs: this.#deps.clock.now() };
    job.runPromise = this.#run(job, false, () => ({ state: 'done' }));
    return job.status;
  }

  /** Running handlers finish, and the other letters stay in place. */
  cancel(id: string): RedriveOrPurgeJob {
    const job = this.#requireJob(id);
    job.abort.abort();
    if (job.runPromise !== undefined) job.status = { ...job.status, state: 'cancelling' };
    else if (job.status.state === 'counted') job.status = { ...job.status, state: 'cancelled' };
    return job.status;
  }

  /** Cancels every change, and waits for those that have begun to process letters. */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (const id of this.#jobs.keys()) this.cancel(id);
    await Promise.all(this.list().map(async ({ id, progress }) => progress && this.#requireJob(id).runPromise));
  }

  async #run(
    job: JobEntry,
    dryRun: boolean,
    finish: (results: readonly DeadLetterResult[]) => Partial<RedriveOrPurgeJob>,
  ): Promise<void> {
    const { browser, getDeadLetters, logger } = this.#deps;
    const { action } = job.status;
    const update = (fields: Partial<RedriveOrPurgeJob>): void => void (job.status = { ...job.status, ...fields });
    const { signal } = job.abort;
    const results: DeadLetterResult[] = [];
    const onProgress: RedriveOptions['onProgress'] = (current) =>
      update({ progress: results.reduce(addProgress, current) });
    try {
      for (const call of job.optionsPerTopic) {
        if (results.at(-1)?.interrupted === true) break;
        const options = { ...call, dryRun, signal, onProgress };
        results.push(await browser.withTopicScansPaused(call.topic, !dryRun, () => getDeadLetters()[action](options)));
      }
      update(results.at(-1)?.interrupted === true ? { state: 'cancelled' } : finish(results));
    } catch (error) {
      update({
        state: 'failed',
        error: error instanceof ConfigurationError ? error.problems.join('; ') : toError(error).message,
      });
    }
    job.runPromise = undefined;
    const { state, progress, error } = job.status;
    if (!dryRun) {
      logger[state === 'failed' ? 'error' : 'info'](`dead letter ${action} ended`, {
        ...jobLogFields(job.status),
        state,
        ...progress,
        error,
      });
    }
  }

  #assertNoConflictingJob(change: RedriveOrPurgeJob): void {
    if (this.#isClosed) throw conflictError('the dashboard is shutting down');
    const startsPlugins = ({ counted }: RedriveOrPurgeJob): boolean =>
      this.#deps.redriveStartsPlugins && counted?.routes.handler !== undefined;
    for (const { status: other, runPromise } of this.#jobs.values()) {
      if (runPromise === undefined || other.confirmedAtMs === undefined) continue;
      if (
        other.topics.some((topic) => change.topics.includes(topic)) ||
        (startsPlugins(other) && startsPlugins(change))
      ) {
        throw conflictError(`a ${other.action} of ${other.topics.join(', ')} is running; wait for it or cancel it`);
      }
    }
  }

  #evictFinishedJob(): void {
    if (this.#jobs.size < MAX_JOBS) return;
    const oldest = [...this.#jobs.values()].find(({ runPromise }) => runPromise === undefined);
    if (oldest === undefined) throw conflictError('too many redrives and purges are running; wait for one to finish');
    this.#jobs.delete(oldest.status.id);
  }

  #requireJob(id: string): JobEntry {
    const job = this.#jobs.get(id);
    if (job === undefined) {
      throw conflictError('this redrive or purge has expired, or the server has restarted; start it again');
    }
    return job;
  }
}

/** Says what a change selected. Every text from a letter is redacted. */
export function jobLogFields(change: RedriveOrPurgeJob): LogFields {
  const { id, action, topics, handler, group, cause, fingerprint, search, letter, ids, isEdited, counted } = change;
  const selection = { topic: topics.join(', '), handler, group, cause, fingerprint, search, letter, ids };
  const reasons = counted?.reasons?.map(({ count, reason }) => `${count}: ${reason}`);
  return { change: id, operation: action, ...selection, isEdited, letters: counted?.selected, reasons };
}

function conflictError(message: string): PulseworkError {
  return new PulseworkError('ILLEGAL_STATE', message);
}
