// Runs redrives and purges in the background. Each affects only the letters that it counted before it was confirmed.
import { randomUUID } from 'node:crypto';
import { ConfigurationError, PulseworkError, toError } from '../../../core/base/errors.js';
import type { Clock } from '../../../ports/clock.js';
import type { Logger } from '../../../ports/logger.js';
import type { DeadLetters } from '../dead-letters.js';
import { checkQuery } from '../query.js';
import type { DeadLetterResult, RedriveOptions } from '../types.js';
import type { LetterBrowser } from './letter-browser.js';
import { summary } from './letter-index.js';
import type { ChangeRequest, ChangeSettings, LetterChange } from './types.js';

const MAX_CHANGES = 50;
const LETTER_NOT_FOUND = 'the selected letters are no longer listed; they may have been redriven or purged';

export interface ChangeServices {
  readonly browser: LetterBrowser;
  readonly letters: () => DeadLetters;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Whether each redrive starts and closes the application's plugins, so that only one may run handlers at a time. */
  readonly startsPlugins: boolean;
}

interface Job {
  change: LetterChange;
  options: RedriveOptions;
  readonly abort: AbortController;
  running?: Promise<void> | undefined;
}

type Target = Pick<LetterChange, 'topic' | 'handler' | 'reason'> & Pick<Job, 'options'>;

export class LetterChanges {
  readonly #services: ChangeServices;
  readonly #jobs: Map<string, Job> = new Map();
  #isClosed = false;

  constructor(services: ChangeServices) {
    this.#services = services;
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
    const { action, group, id: letter, payload } = request;
    const { options, ...target } = await this.#targetOf(request);
    checkQuery(action, options);
    const change: LetterChange = {
      id: randomUUID(),
      action,
      group,
      letter,
      ...target,
      isEdited: payload !== undefined,
      state: 'counting',
    };
    this.#requireIdle(change);
    this.#evictFinishedJob();
    const job: Job = { change, options, abort: new AbortController() };
    this.#jobs.set(change.id, job);
    job.running = this.#run(job, true, ({ selected, skipped, routes, problems, snapshot }) => {
      job.options = { ...options, snapshot, limit: selected };
      return { state: 'counted', counted: { selected, skipped, routes, problems }, progress: undefined };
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
    const options = change.action === 'redrive' ? { ...job.options, ...settings } : job.options;
    checkQuery(change.action, options);
    this.#requireIdle(change);
    job.options = options;
    job.change = { ...change, state: 'running', confirmedAtMs: this.#services.clock.now() };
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

  async #run(job: Job, dryRun: boolean, finish: (result: DeadLetterResult) => Partial<LetterChange>): Promise<void> {
    const { browser, letters, logger } = this.#services;
    const { id, action, topic } = job.change;
    const update = (fields: Partial<LetterChange>): void => void (job.change = { ...job.change, ...fields });
    const options: RedriveOptions = {
      ...job.options,
      dryRun,
      signal: job.abort.signal,
      onProgress: (progress) => update({ progress }),
    };
    try {
      const result = await browser.reserve(topic, !dryRun, () => letters()[action](options));
      update(result.interrupted ? { state: 'cancelled' } : finish(result));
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
        change: id,
        topic,
        state,
        ...progress,
        error,
      });
  }

  async #targetOf({ group, id, payload }: ChangeRequest): Promise<Target> {
    const { browser } = this.#services;
    if (group !== undefined && id === undefined && payload === undefined) {
      const found = browser.group(group);
      if (found === undefined) throw conflict(LETTER_NOT_FOUND);
      const { topic, handler, reason } = found.group;
      return { topic, handler, reason, options: found.query };
    }
    if (id === undefined || group !== undefined)
      throw new ConfigurationError(['set either "group", or "id" with an optional "payload"']);
    const opened = await browser.open(id);
    if (opened === undefined) throw conflict(LETTER_NOT_FOUND);
    const { queue, handler, reason } = opened.stored;
    const options = {
      topic: queue.topic,
      ids: [id],
      ...(payload !== undefined && { payload: await opened.encode(payload) }),
    };
    return { topic: queue.topic, handler, reason: reason && summary(opened.stored, reason), options };
  }

  #requireIdle(change: LetterChange): void {
    if (this.#isClosed) throw conflict('the dashboard is shutting down');
    const startsPlugins = ({ counted }: LetterChange): boolean =>
      this.#services.startsPlugins && counted?.routes.handler !== undefined;
    for (const { change: other, running } of this.#jobs.values()) {
      if (running === undefined || other.confirmedAtMs === undefined) continue;
      if (other.topic === change.topic || (startsPlugins(other) && startsPlugins(change)))
        throw conflict(`a ${other.action} of ${other.topic} is running; wait for it or cancel it`);
    }
  }

  #evictFinishedJob(): void {
    if (this.#jobs.size < MAX_CHANGES) return;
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

function conflict(message: string): PulseworkError {
  return new PulseworkError('ILLEGAL_STATE', message);
}
