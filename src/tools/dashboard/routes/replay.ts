// The routes of a replay. One replay runs at a time, and outlives the request that starts it.
import { randomUUID } from 'node:crypto';
import { ConfigurationError, toError } from '../../../core/base/errors.js';
import { redactText } from '../../../core/outcome/redaction.js';
import { Messages } from '../../operations/messages/messages.js';
import { mapCommandKeys } from '../../operations/messages/reprocess/command-line.js';
import type { ReplayOptions, ReplayResult } from '../../operations/messages/types.js';
import { redactAndTruncate } from '../../../handlers/status/display-text.js';
import { registeredClientsOf } from '../../../workflow/client/workflow-client.js';
import type { DashboardContext } from '../context.js';
import { applicationOptionsOf } from '../dead-letter-service.js';
import { maskingOf } from '../masking.js';
import { HttpError, getRoute, postRoute, type Route, type RouteRequest } from '../route.js';

const COUNT_CHANGED_NOTE = 'Nothing was replayed, because the count has changed. This is the new count.';

/** What the operator asked for. */
export interface ReplayRequest extends Pick<
  ReplayOptions,
  'handler' | 'key' | 'types' | 'again' | 'newest' | 'replace' | 'from' | 'dryRun'
> {
  readonly sinceMs: number;
  /** The time of the request if it had no end, so that a count and its replay have the same range. */
  readonly untilMs: number;
  readonly replayId: string;
}

/** A replay or a count. */
export interface ReplayJob extends ReplayRequest, Partial<Omit<ReplayResult, 'replayId'>> {
  /** Unlike the replay id, it is never used again. */
  readonly id: string;
  readonly isRunning: boolean;
  /** Whether this is a count that reached the end of its range and found messages. */
  readonly canConfirm: boolean;
}

export function replayRoutes(context: DashboardContext): Route[] {
  const jobs = new ReplayJobs(context);
  context.onClose(() => jobs.whenEnded);
  return [
    getRoute('replay', () => jobs.latest),
    postRoute('replay/cancel', 'cancel a replay', (request) => jobs.cancel(request.optionalText('id'))),
    postRoute('replay', 'replay messages', (request) => {
      const asked = readReplayRequest(request, context.clock.now());
      logWithoutKey(request, asked);
      return jobs.start(asked);
    }),
    postRoute('replay/confirm', 'replay counted messages', (request) => {
      const job = jobs.confirm(request.text('id'));
      logWithoutKey(request, job);
      return job;
    }),
  ];
}

function readReplayRequest({ params, text, optionalText, optionalNumber }: RouteRequest, nowMs: number): ReplayRequest {
  const sinceMs = optionalNumber('sinceMs');
  if (sinceMs === undefined) throw new HttpError(400, '"sinceMs" is required');
  return {
    handler: text('handler'),
    sinceMs,
    untilMs: optionalNumber('untilMs') ?? nowMs + 1,
    key: optionalText('key') || undefined,
    types: (optionalText('types')?.trim() || undefined)?.split(',').map((type) => type.trim()),
    again: params['again'] === true,
    newest: params['newest'] === true,
    replace: params['replace'] === true,
    from: optionalText('from') || undefined,
    dryRun: params['dryRun'] === true,
    replayId: optionalText('replayId') || randomUUID(),
  };
}

function logWithoutKey({ addLogFields }: RouteRequest, asked: ReplayRequest): void {
  const { handler, sinceMs, untilMs, types, again, newest, replace, from, dryRun, replayId } = asked;
  const range = { since: new Date(sinceMs), until: new Date(untilMs) };
  addLogFields({ handler, ...range, types, again, newest, replace, from, dryRun, replayId });
}

function repeatsSameWork(recount: ReplayResult, count: ReplayJob): boolean {
  return (
    recount.selected === count.selected &&
    recount.workflows?.runsStarted === count.workflows?.runsStarted &&
    recount.workflows?.runsReplaced === count.workflows?.runsReplaced
  );
}

class ReplayJobs {
  latest: ReplayJob | undefined;
  whenEnded: Promise<void> | undefined;
  readonly #context: DashboardContext;
  /** The request behind `latest`. */
  #request: ReplayRequest | undefined;
  #cancellation: AbortController = new AbortController();

  constructor(context: DashboardContext) {
    this.#context = context;
  }

  /** @throws HttpError if another replay runs, or if the request is invalid */
  start(request: ReplayRequest): ReplayJob {
    return this.#begin(request, (replay) => replay());
  }

  /** Runs the replay that the latest job has counted. A repeated call finds that job replaced. @throws HttpError */
  confirm(id: string): ReplayJob {
    const count = this.latest;
    const request = this.#request;
    if (count?.id !== id || !count.canConfirm || request === undefined) {
      throw new HttpError(
        409,
        'this count has been replayed, or another has replaced it; close this dialog to see which',
      );
    }
    return this.#begin({ ...request, dryRun: false }, async (replay) => {
      // The workers may have finished messages or runs that the count left out, which the replay would now repeat.
      const recount = await this.#prepare({ ...request, dryRun: true }, this.#cancellation.signal)();
      if (repeatsSameWork(recount, count) || this.#cancellation.signal.aborted) return replay();
      return { ...recount, dryRun: true, notes: [COUNT_CHANGED_NOTE, ...recount.notes] };
    });
  }

  /** @param id that of the job which the operator saw. @throws HttpError 409 */
  cancel(id: string | undefined): void {
    if (id !== undefined && id !== this.latest?.id) throw new HttpError(409, 'another replay has begun since');
    this.#cancellation.abort();
  }

  #begin(
    request: ReplayRequest,
    run: (replay: () => Promise<ReplayResult>) => Promise<ReplayResult & Pick<ReplayJob, 'dryRun'>>,
  ): ReplayJob {
    if (this.latest?.isRunning === true) throw new HttpError(409, 'another replay is running');
    const context = this.#context;
    const cancellation = new AbortController();
    const update = (change: Partial<ReplayJob>): void => void (this.latest &&= { ...this.latest, ...change });
    const replay = this.#prepare(request, cancellation.signal, update);
    const mask = (key: string): string => redactText(key, maskingOf(context).rule);
    this.latest = { ...request, id: randomUUID(), isRunning: true, canConfirm: false };
    this.#request = request;
    this.#cancellation = cancellation;
    this.whenEnded = context
      .outsideRequest(() => run(replay))
      .then((result): Partial<ReplayJob> => ({
        // A replay that has finished has no position, unlike its progress.
        position: undefined,
        ...result,
        nextCommands: result.nextCommands?.map((command) => mapCommandKeys(command, mask)),
        canConfirm: (result.dryRun ?? request.dryRun) === true && result.selected > 0 && !cancellation.signal.aborted,
      }))
      .catch((error: unknown) => ({ isComplete: false, notes: [this.#describe(error)] }))
      .then((result) => update({ ...result, isRunning: false }));
    return this.latest;
  }

  /** @throws HttpError 400 */
  #prepare(
    { sinceMs, untilMs, ...others }: ReplayRequest,
    cancellation: AbortSignal,
    onProgress?: ReplayOptions['onProgress'],
  ): () => Promise<ReplayResult> {
    const context = this.#context;
    const workflows = context.config === undefined ? registeredClientsOf(context.runtime) : [];
    const signal = AbortSignal.any([cancellation, context.signal]);
    const options = { ...others, since: new Date(sinceMs), until: new Date(untilMs), signal, onProgress };
    try {
      return context.outsideRequest(() =>
        new Messages(applicationOptionsOf(context)).prepareReplay(workflows, options),
      );
    } catch (error) {
      throw error instanceof ConfigurationError ? new HttpError(400, this.#describe(error)) : error;
    }
  }

  #describe(error: unknown): string {
    const text = error instanceof ConfigurationError ? error.problems.join('; ') : toError(error).message;
    return redactAndTruncate(text, this.#context.getHandlerPlans());
  }
}
