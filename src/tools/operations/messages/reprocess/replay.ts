// Delivers retained messages again to one handler, which runs in this process as it does in a redrive.
import { randomUUID } from 'node:crypto';
import { ConfigurationError, PulseworkError, toError } from '../../../../core/base/errors.js';
import { seconds } from '../../../../core/base/options.js';
import type { Delivery } from '../../../../core/handler/delivery.js';
import { describeEventTypes } from '../../../../core/handler/routing.js';
import { formatMessageId } from '../../../../core/message/message-id.js';
import type { ReceivedMessage } from '../../../../core/message/message.js';
import { originOf, readSourceRedrive } from '../../../../core/message/origin.js';
import { hasEnded } from '../../../../core/formats/workflow-journal.js';
import type { Clock } from '../../../../ports/clock.js';
import type { WorkflowRecord } from '../../../../ports/workflow/workflow-store.js';
import {
  replayProperties,
  replaySuffix,
  suppressionListeners,
  type SuppressionCause,
} from '../../../../handlers/base/replay-marks.js';
import type { HandlerPlan } from '../../../../handlers/plan/handler-plan.js';
import { redactAndTruncate } from '../../../../handlers/status/display-text.js';
import type { RuntimeClientRegistration } from '../../../../workflow/client/workflow-client.js';
import type { PulseworkConfig } from '../../config.js';
import type { HandlerOperation } from '../../dead-letters/handler-operation.js';
import { LocalHandlers, RUNS_ELSEWHERE_REASON, runsElsewhere } from '../../dead-letters/local-handlers.js';
import type { Inspection } from '../inspection.js';
import { readOpenLetters } from '../open-letters.js';
import { readRange, type TimeRange } from '../topic-range.js';
import type { ReplayOptions, ReplayProgress, ReplayResult } from '../types.js';
import { cancelRuns } from './cancel-runs.js';
import { formatReplayCommand } from './command-line.js';
import { DownstreamTriggers } from './downstream-triggers.js';
import { MessageSelector } from './message-selector.js';
import { ReplayPosition } from './position.js';
import { ReplayLock } from './replay-lock.js';
import { TriggerReplay, type PlannedStart } from './trigger-replay.js';
import { reportTriggerReplay } from './trigger-report.js';
import { ApplicationTriggers, registrationOf } from './triggers.js';
import type { WorkflowTally } from './workflow-tally.js';

const MAX_PENDING_MESSAGES = 500;
const MAX_PENDING_BYTES = 16 * 1024 * 1024;
/** A process that is killed cannot report where it stopped. */
const POSITION_INTERVAL_MS = seconds(10);
const UNFINISHED_RUN_SKIP_REASON =
  'start a workflow whose run is unfinished. Wait for its end or terminate it, and repeat the replay with the same replay id';

interface WorkflowReport {
  readonly tally?: WorkflowTally | undefined;
  readonly next: readonly ReplayOptions[];
}

export class Replay implements HandlerOperation {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly activePlans: readonly [HandlerPlan];
  readonly #inspection: Inspection;
  readonly #options: ReplayOptions & { readonly replayId: string };
  readonly #range: TimeRange;
  readonly #running: readonly RuntimeClientRegistration[];
  readonly #handlers: LocalHandlers;
  readonly #lock: ReplayLock;
  readonly #position: ReplayPosition;
  readonly #triggers: ApplicationTriggers;
  /** Set if the handler is a trigger. */
  readonly #triggerReplay: TriggerReplay | undefined;
  readonly #downstream: DownstreamTriggers;
  readonly #failure: AbortController = new AbortController();
  readonly #counts: Record<Exclude<keyof ReplayProgress, 'position' | 'replacing'>, number> = {
    scanned: 0,
    selected: 0,
    completed: 0,
    suppressed: 0,
    failed: 0,
    skipped: 0,
  };
  /** How each pending message counts if it succeeds, by id. */
  readonly #pending: Map<string, 'completed' | SuppressionCause> = new Map();
  #pendingBytes = 0;
  #positionReportedMs: number;
  #onSettled: (() => void) | undefined;

  /** @param running the workflows of this process, for a config that was taken from a running worker */
  constructor(
    inspection: Inspection,
    config: PulseworkConfig,
    options: ReplayOptions & TimeRange,
    running: readonly RuntimeClientRegistration[],
  ) {
    const { handler, sinceMs, untilMs, replayId = randomUUID() } = options;
    this.clock = inspection.clock;
    this.signal = AbortSignal.any([inspection.signal, this.#failure.signal]);
    this.activePlans = [inspection.planOf(handler)];
    this.#inspection = inspection;
    this.#options = { ...options, until: new Date(untilMs), replayId };
    this.#range = { sinceMs, untilMs };
    this.#running = running;
    this.#handlers = new LocalHandlers(config, inspection.transport, this, undefined);
    this.#lock = new ReplayLock(inspection, this.activePlans[0]);
    this.#position = new ReplayPosition(handler, options.from);
    this.#positionReportedMs = this.clock.elapsedMs();
    this.#triggers = new ApplicationTriggers(inspection, config, running);
    const suffix = replaySuffix({ handler, properties: replayProperties(handler, replayId) });
    const trigger = this.#triggers.all.find(({ plan }) => plan.name === handler);
    this.#triggerReplay = trigger && new TriggerReplay(trigger, this.#options, suffix);
    this.#downstream = new DownstreamTriggers(this.#triggers.all, this.#options, suffix, inspection);
  }

  fail(error: unknown): void {
    this.#failure.abort(error);
  }

  readonly #onSuppressed = ({ handler, id }: Delivery, cause: SuppressionCause): void => {
    const key = formatMessageId(id);
    if (handler === this.#options.handler && this.#pending.has(key)) this.#pending.set(key, cause);
  };

  /** Call this before `run`. @throws ConfigurationError */
  assertCanRun(): void {
    const problem = this.#findHandlerProblem() ?? this.#findOptionProblem();
    if (problem !== undefined) throw new ConfigurationError([problem]);
  }

  async run(): Promise<ReplayResult> {
    const inspection = this.#inspection;
    const [plan] = this.activePlans;
    const isOrdered = plan.ordering !== 'none' || ['exclusive', 'failover'].includes(plan.spec.type);
    if (isOrdered && this.#options.newest !== true) {
      inspection.note(
        `${plan.name} is ordered, and a replay runs old messages after newer ones. Pause the handler first, and replay up to the present.`,
      );
    }
    const partitions = await inspection.partitionsOf(plan.spec);
    if (partitions.length === 0) inspection.noteShortfall(`${plan.name} has no topic with retained messages.`);
    suppressionListeners.add(this.#onSuppressed);
    try {
      if (this.#options.dryRun !== true) await this.#lock.acquire(partitions);
      const selector = await this.#createSelector(partitions);
      await this.#replay(partitions, selector).catch((error: unknown) => this.fail(error));
      while (this.#pending.size > 0) await this.#nextSettlement();
      if (this.#failure.signal.aborted) this.#reportPosition();
      this.#failure.signal.throwIfAborted();
      // The plugins that decode the outputs must still be running.
      return this.#resultOf(await this.#reportWorkflows(selector));
    } finally {
      suppressionListeners.delete(this.#onSuppressed);
      await this.#handlers.stop();
      await this.#triggers.close();
      await this.#lock.close();
    }
  }

  /** @throws PulseworkError ILLEGAL_STATE without `again`, if the broker does not say which messages still wait */
  async #createSelector(partitions: readonly string[]): Promise<MessageSelector> {
    const inspection = this.#inspection;
    const [plan] = this.activePlans;
    const again = this.#options.again === true;
    // A letter is published before its message is acknowledged, so this order misses no message that fails meanwhile.
    await inspection.readAcknowledgements(partitions);
    const openLetterOf = await readOpenLetters(inspection, plan, { sinceMs: this.#range.sinceMs, again });
    if (!again && inspection.blindSpot !== undefined) {
      throw new PulseworkError(
        'ILLEGAL_STATE',
        `nothing was replayed, because a message that still waits or has a dead letter could run twice. "again" (--again) accepts that, but also repeats recorded work. ${inspection.blindSpot}`,
      );
    }
    const intake = this.#triggers.intakes.get(plan.name);
    return new MessageSelector(inspection, this.#options, openLetterOf, this.#triggerReplay, intake);
  }

  #findHandlerProblem(): string | undefined {
    const [plan] = this.activePlans;
    if (plan.isBroadcast) {
      return `"${plan.name}" is a broadcast, and a replay runs in this process, not in the workers; publish the messages again`;
    }
    if (runsElsewhere(plan)) return RUNS_ELSEWHERE_REASON;
    return (
      this.#handlers.reasonCannotRun(plan) &&
      'the workflow store is in the memory of a worker, so a replay cannot reach it'
    );
  }

  #findOptionProblem(): string | undefined {
    const [{ name, routing }] = this.activePlans;
    const { key, keys, types, again, newest, replace } = this.#options;
    if (newest === true && this.#triggerReplay === undefined) {
      return `"newest" applies only to the triggers that start or signal a workflow, and "${name}" is not one`;
    }
    if (key !== undefined && keys !== undefined) return 'pass "key" or "keys", not both';
    if (replace === true && (again !== true || newest !== true)) return '"replace" needs "again" and "newest"';
    if (types === undefined) return undefined;
    if (routing === undefined) return `"${name}" has no routes, so a replay cannot select event types`;
    const routed = routing.routes.flatMap((route) => route.types);
    const unknown = types.filter((type) => !routed.map(String).includes(String(type)));
    if (unknown.length === 0) return undefined;
    return `"${name}" has no route for ${describeEventTypes(unknown)}; its event types are ${describeEventTypes(routed)}`;
  }

  async #replay(partitions: readonly string[], selector: MessageSelector): Promise<void> {
    for (const partition of partitions) {
      if (await this.#inspection.checkRetention(partition, this.#range.sinceMs)) {
        this.#inspection.noteShortfall('Part of the range is no longer retained.');
      }
    }
    await this.#prepare(partitions, selector);
    for await (const received of this.#read(partitions)) {
      this.#counts.scanned += 1;
      if (!this.#position.hasPassed(received.id)) {
        const [selection, message] = await selector.select(received);
        if (selection.kind === 'deliver') await this.#deliver(message, selection.starts);
        else if (selection.kind === 'skip') this.#skip(selection.reason);
        else if (selection.why !== undefined) this.#triggerReplay?.countOmission(selection.why);
      }
      this.#options.onProgress?.({ ...this.#counts });
      while (this.#pending.size >= MAX_PENDING_MESSAGES || this.#pendingBytes >= MAX_PENDING_BYTES) {
        await this.#nextSettlement();
      }
    }
  }

  /** `newest` and `replace` each read the range once before anything is delivered. */
  async #prepare(partitions: readonly string[], selector: MessageSelector): Promise<void> {
    const { dryRun, types, newest, replace } = this.#options;
    const replay = this.#triggerReplay;
    // The selection decodes messages, for which a plugin may have to be started.
    if (dryRun !== true && (replay !== undefined || types !== undefined)) await this.#handlers.ensureStarted();
    if (newest !== true || replay?.trigger.canStart !== true) return;
    await replay.findNewestStarts(this.#read(partitions));
    if (replace !== true || dryRun === true || this.signal.aborted) return;
    const { trigger } = replay;
    const client = registrationOf(trigger.workflow, this.#running)?.client ?? (await this.#handlers.workflowClient());
    replay.noteCancelled(await cancelRuns(this.#unfinishedRuns(partitions, selector), trigger, client, this));
  }

  async *#unfinishedRuns(partitions: readonly string[], selector: MessageSelector): AsyncGenerator<WorkflowRecord> {
    for await (const message of this.#read(partitions)) {
      if (this.#position.hasPassed(message.id)) continue;
      const [selection] = await selector.select(message);
      for (const { record } of selection.kind === 'deliver' ? selection.starts : []) {
        if (record !== undefined && !hasEnded(record.status)) yield record;
      }
    }
  }

  async *#read(partitions: readonly string[]): AsyncGenerator<ReceivedMessage> {
    const reading = { transport: this.#inspection.transport, clock: this.clock, signal: this.signal };
    for (const partition of partitions) {
      for await (const message of readRange(partition, this.#range, reading)) yield readSourceRedrive(message);
    }
  }

  #skip(reason: string): void {
    this.#counts.skipped += 1;
    this.#inspection.noteShortfall(`Skipped messages that ${reason}.`);
  }

  async #deliver(message: ReceivedMessage, starts: readonly PlannedStart[]): Promise<void> {
    const [plan] = this.activePlans;
    const { dryRun, again, replayId } = this.#options;
    if (dryRun !== true) for (const start of starts) this.#reportReplacement(start);
    const startCounters = starts.flatMap((start) => this.#triggerReplay?.expect(start) ?? []);
    this.#counts.selected += 1;
    if (dryRun === true) {
      for (const count of startCounters) count('dry-run');
      return;
    }
    const feed = await this.#handlers.waitForIdleSubscription(plan);
    await this.#lock.renewIfLost();
    const marks = again === true && replayProperties(plan.name, replayId);
    const bytes = message.payload?.length ?? 0;
    const key = formatMessageId(message.id);
    this.#pending.set(key, 'completed');
    this.#pendingBytes += bytes;
    this.#position.begin(message.id);
    void feed
      .deliverToHandler({ ...message, properties: { ...message.properties, ...marks } }, originOf(message))
      .then((outcome) => {
        const fate = outcome === 'completed' ? (this.#pending.get(key) ?? outcome) : outcome;
        if (fate === 'unfinished-run') this.#skip(UNFINISHED_RUN_SKIP_REASON);
        else if (fate !== 'unprocessed') this.#counts[fate === 'recorded' ? 'suppressed' : fate] += 1;
        if (fate !== 'unprocessed') this.#position.finish(message.id);
        if (fate !== 'unprocessed' && fate !== 'failed') for (const count of startCounters) count(fate);
        this.#pending.delete(key);
        this.#pendingBytes -= bytes;
        this.#onSettled?.();
        if (this.clock.elapsedMs() - this.#positionReportedMs >= POSITION_INTERVAL_MS) this.#reportPosition();
      })
      .catch((error: unknown) => this.fail(error));
  }

  #reportReplacement(start: PlannedStart): void {
    const replay = this.#triggerReplay;
    if (replay?.predict(start) === 'replaced') {
      this.#options.onProgress?.({ ...this.#counts, replacing: { name: replay.trigger.workflow, id: start.id } });
    }
  }

  #nextSettlement(): Promise<void> {
    return new Promise((resolve) => (this.#onSettled = resolve));
  }

  #reportPosition(): void {
    this.#positionReportedMs = this.clock.elapsedMs();
    if (this.#options.dryRun !== true) {
      this.#options.onProgress?.({ ...this.#counts, position: this.#position.toString() });
    }
  }

  async #reportWorkflows({ storeFailure }: MessageSelector): Promise<WorkflowReport> {
    const options = this.#options;
    const replay = this.#triggerReplay;
    if (storeFailure !== undefined) return this.#reportUncounted(storeFailure.error);
    if (replay !== undefined) {
      return {
        tally: replay.tally,
        next: reportTriggerReplay(replay, this.#triggers.all, options, this.#inspection),
      };
    }
    if (options.dryRun === true || this.signal.aborted) {
      this.#downstream.describe();
      return { next: options.dryRun === true ? [options] : [] };
    }
    if (this.#counts.completed === 0 && options.again !== true && options.from === undefined) return { next: [] };
    try {
      const next = await this.#downstream.report();
      return { tally: this.#downstream.tally, next };
    } catch (error) {
      this.#downstream.describe();
      return this.#reportUncounted(error);
    }
  }

  #reportUncounted(error: unknown): WorkflowReport {
    const reason = redactAndTruncate(toError(error).message, this.#inspection.start.plans);
    this.#inspection.note(`The effect on workflows is not known: ${reason}`);
    return { next: [] };
  }

  #noteIfNothingRan(): void {
    const { completed, suppressed } = this.#counts;
    if (completed > 0 || !this.#inspection.findings.isComplete) return;
    const advice = suppressed > 0 ? ' The work is recorded for this replay id, so a new repair needs another.' : '';
    this.#inspection.noteShortfall(`No message ran.${advice}`);
  }

  #noteShortfalls(): void {
    const inspection = this.#inspection;
    const { again, dryRun } = this.#options;
    const { failed, suppressed } = this.#counts;
    if (failed > 0) inspection.noteShortfall(`The failed messages (${failed}) are now dead letters.`);
    if (suppressed > 0 && again !== true) {
      inspection.noteShortfall(
        `${suppressed} did not run, because their work is already recorded. Use "again" (--again) to repeat it. That can repeat payments, so do not use it after a database restore.`,
      );
    }
    if (again === true && dryRun !== true) this.#noteIfNothingRan();
  }

  #resultOf({ tally, next }: WorkflowReport): ReplayResult {
    const inspection = this.#inspection;
    const { dryRun, replayId } = this.#options;
    const { selected } = this.#counts;
    this.#noteShortfalls();
    const position = this.signal.aborted && dryRun !== true ? this.#position.toString() : undefined;
    const continued = position === undefined ? next : [{ ...this.#options, from: position }, ...next];
    const replays = dryRun === true && selected === 0 ? [] : continued;
    const onlySignals = (handler: string): boolean =>
      this.#triggers.all.some(({ plan, canStart }) => plan.name === handler && !canStart);
    return {
      ...this.#counts,
      ...inspection.findings,
      replayId,
      ...(position !== undefined && { position }),
      ...(tally && { workflows: tally.counts }),
      ...(tally && tally.replacedRuns.length > 0 && { replacedRuns: tally.replacedRuns }),
      nextCommands: replays.map(formatReplayCommand),
      ...(replays.some((replay) => replay.again === true && !onlySignals(replay.handler)) && { nextRepeatsWork: true }),
    };
  }
}
