// Delivers retained messages again to one handler, which runs in this process as it does in a redrive.
import { randomUUID } from 'node:crypto';
import { ConfigurationError } from '../../core/base/errors.js';
import { WriterSchemas } from '../../core/client/writer-schemas.js';
import { keyAsString } from '../../core/message/message-key.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import { originOf, readSourceRedrive } from '../../core/message/origin.js';
import type { Clock } from '../../ports/clock.js';
import { replayProperties, suppressionListeners, type SuppressionCause } from '../../runtime/base/replay-marks.js';
import type { HandlerPlan } from '../../runtime/plan/handler-plan.js';
import type { PulseworkConfig } from '../config.js';
import type { HandlerOperation } from '../dead-letters/handler-operation.js';
import { LocalHandlers, RUNS_ELSEWHERE_REASON, runsElsewhere } from '../dead-letters/local-handlers.js';
import type { Inspection } from './inspection.js';
import { readOpenLetters, type OpenLetter, type OpenLetterLookup } from './open-letters.js';
import { readRange, type TimeRange } from './topic-range.js';
import type { ReplayOptions, ReplayProgress, ReplayResult } from './types.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { formatMessageId } from '../../core/message/message-id.js';

const MAX_PENDING_MESSAGES = 500;
const MAX_PENDING_BYTES = 16 * 1024 * 1024;
const UNFINISHED_RUN_SKIP_REASON =
  'start a workflow whose run is unfinished. Wait for its end or terminate it, and repeat the replay with the same replay id';
const OPEN_LETTER_SKIP_REASONS: Readonly<Record<OpenLetter, string>> = {
  retry: 'wait on a retry topic. To run them now, use "pulsework retries run"',
  'dead-letter': 'have a dead letter. To run them, use "pulsework dead-letters redrive"',
};

export class Replay implements HandlerOperation {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly activePlans: readonly [HandlerPlan];
  readonly #inspection: Inspection;
  readonly #options: ReplayOptions;
  readonly #replayId: string;
  readonly #handlers: LocalHandlers;
  readonly #schemas: WriterSchemas;
  readonly #failure: AbortController = new AbortController();
  readonly #counts: Record<keyof ReplayProgress, number> = {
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
  #onSettled: (() => void) | undefined;

  constructor(inspection: Inspection, config: PulseworkConfig, options: ReplayOptions) {
    this.clock = inspection.clock;
    this.signal = AbortSignal.any([inspection.signal, this.#failure.signal]);
    this.activePlans = [inspection.planOf(options.handler)];
    this.#inspection = inspection;
    this.#options = options;
    this.#replayId = options.replayId ?? randomUUID();
    this.#handlers = new LocalHandlers(config, inspection.transport, this, undefined);
    this.#schemas = new WriterSchemas(inspection.transport);
  }

  fail(error: unknown): void {
    this.#failure.abort(error);
  }

  readonly #onSuppressed = ({ handler, id }: Delivery, cause: SuppressionCause): void => {
    const key = formatMessageId(id);
    if (handler === this.#options.handler && this.#pending.has(key)) this.#pending.set(key, cause);
  };

  async run(range: TimeRange): Promise<ReplayResult> {
    const inspection = this.#inspection;
    const [plan] = this.activePlans;
    if (plan.isBroadcast)
      throw new ConfigurationError([
        `"${plan.name}" is a broadcast, and a replay runs in this process, not in the workers; publish the messages again`,
      ]);
    if (runsElsewhere(plan)) throw new ConfigurationError([RUNS_ELSEWHERE_REASON]);
    if (this.#handlers.reasonCannotRun(plan) !== undefined)
      throw new ConfigurationError(['the workflow store is in the memory of a worker, so a replay cannot reach it']);
    if (plan.ordering !== 'none' || ['exclusive', 'failover'].includes(plan.spec.type))
      inspection.note(
        `${plan.name} is ordered, and a replay runs old messages after newer ones. Pause the handler first, and replay up to the present.`,
      );
    const partitions = await inspection.partitionsOf(plan.spec);
    if (partitions.length === 0) inspection.noteShortfall(`${plan.name} has no topic with retained messages.`);
    // A letter is published before its message is acknowledged, so this order misses no message that fails meanwhile.
    await inspection.readAcknowledgements(partitions);
    const openLetterOf = await readOpenLetters(inspection, plan, range.sinceMs);
    suppressionListeners.add(this.#onSuppressed);
    for (const partition of partitions)
      await this.#replayPartition(partition, range, openLetterOf).catch((error: unknown) => this.fail(error));
    while (this.#pending.size > 0) await this.#nextSettlement();
    suppressionListeners.delete(this.#onSuppressed);
    await this.#handlers.stop();
    this.#failure.signal.throwIfAborted();
    const { failed, suppressed } = this.#counts;
    if (failed > 0) inspection.noteShortfall(`${failed} failed, and are now dead letters.`);
    if (suppressed > 0 && this.#options.again !== true)
      inspection.noteShortfall(
        `${suppressed} did not run, because their work is already recorded. Use "again" (--again) to repeat it.`,
      );
    return { ...this.#counts, ...inspection.findings, replayId: this.#replayId };
  }

  async #replayPartition(partition: string, range: TimeRange, openLetterOf: OpenLetterLookup): Promise<void> {
    const inspection = this.#inspection;
    const { key, onProgress } = this.#options;
    const { clock, signal } = this;
    if (await inspection.checkRetention(partition, range.sinceMs))
      inspection.noteShortfall('Part of the range is no longer retained.');
    for await (const message of readRange(partition, range, { transport: inspection.transport, clock, signal })) {
      this.#counts.scanned += 1;
      if (key === undefined || key === keyAsString(message.key))
        await this.#select(readSourceRedrive(message), openLetterOf);
      onProgress?.({ ...this.#counts });
      while (this.#pending.size >= MAX_PENDING_MESSAGES || this.#pendingBytes >= MAX_PENDING_BYTES)
        await this.#nextSettlement();
    }
  }

  async #select(message: ReceivedMessage, openLetterOf: OpenLetterLookup): Promise<void> {
    const [plan] = this.activePlans;
    const schema = await this.#schemas.schemaOfMessage(message);
    if (message.unreadable !== undefined || schema === 'deleted') {
      this.#skip('cannot be read');
      return;
    }
    const isAcknowledged = await this.#inspection.isAcknowledged(plan.spec.subscription, message.id);
    if (isAcknowledged === false || (message.deliverAtMs ?? 0) > this.clock.now()) {
      this.#skip('the workers have yet to handle');
      return;
    }
    const openLetter = openLetterOf(originOf(message));
    if (openLetter !== undefined) {
      this.#skip(OPEN_LETTER_SKIP_REASONS[openLetter]);
      return;
    }
    this.#counts.selected += 1;
    if (this.#options.dryRun !== true) await this.#deliver({ ...message, schema });
  }

  #skip(reason: string): void {
    this.#counts.skipped += 1;
    this.#inspection.noteShortfall(`Skipped messages that ${reason}.`);
  }

  async #deliver(message: ReceivedMessage): Promise<void> {
    const [plan] = this.activePlans;
    const feed = await this.#handlers.waitForIdleSubscription(plan);
    const marks = this.#options.again === true && replayProperties(plan.name, this.#replayId);
    const bytes = message.payload?.length ?? 0;
    const key = formatMessageId(message.id);
    this.#pending.set(key, 'completed');
    this.#pendingBytes += bytes;
    void feed
      .deliverToHandler({ ...message, properties: { ...message.properties, ...marks } }, originOf(message))
      .then((outcome) => {
        const fate = outcome === 'completed' ? (this.#pending.get(key) ?? outcome) : outcome;
        if (fate === 'unfinished-run') this.#skip(UNFINISHED_RUN_SKIP_REASON);
        else if (fate !== 'unprocessed') this.#counts[fate === 'recorded' ? 'suppressed' : fate] += 1;
        this.#pending.delete(key);
        this.#pendingBytes -= bytes;
        this.#onSettled?.();
      });
  }

  #nextSettlement(): Promise<void> {
    return new Promise((resolve) => (this.#onSettled = resolve));
  }
}
