// Applies an action to the selected letters, and acknowledges each entry once nothing in it can be lost.
//
// A broker forgets acknowledgements of part of a batch, and of too many separate ranges. In both cases the sweep moves the
// letters that stay to the end of the topic, and acknowledges their old entries too.
import { sleep } from '../../core/base/waits.js';
import type { MessageId } from '../../core/message/message-id.js';
import { AckRangeCounter } from './ack-range-counter.js';
import type { BacklogCursor, EntryMessages } from './backlog-cursor.js';
import { prepareMoveToEndOfTopic } from './moved-letters.js';
import { ReasonCounts } from './reason-counts.js';
import type { LetterPayloadCodec } from './letter-payload-codec.js';
import { copyMessageWithContent, type MessageCopyPublisher } from '../../core/client/message-copies.js';
import type { Scan } from './scan.js';
import { StoredLetter } from './stored-letter.js';
import type { DeadLetterResult, RedriveOptions } from './types.js';
import { retryOnTransientError } from './transient-retry.js';

/** Bounds memory, and the repeats after a crash. A producer batch may exceed both limits. */
const MAX_PENDING_LETTERS = 500;
const MAX_PENDING_BYTES = 16 * 1024 * 1024;
const MAX_REPORTED_PROBLEMS = 20;
/** The rate limit makes up for timers that are up to this late. */
const RATE_LIMIT_CATCH_UP_MS = 20;

/** `unprocessed` means that an interruption kept the letter from being processed. */
export type LetterOutcome = 'completed' | 'failed' | 'unprocessed';
export type LetterTask = () => Promise<LetterOutcome>;

export interface SweepDependencies {
  readonly scan: Scan;
  readonly payloadCodec: LetterPayloadCodec;
  readonly copyPublisher: MessageCopyPublisher;
  readonly options: RedriveOptions;
}

/** Returns the work for a selected letter, or the reason to skip it. A dry run does not call the work. */
export type PrepareLetterTask = (letter: StoredLetter, cursor: BacklogCursor) => Promise<LetterTask | string>;

interface StartedLetterTask {
  readonly letter: StoredLetter;
  readonly outcome: Promise<LetterOutcome> | LetterOutcome;
}

export class LetterRemovalSweep {
  readonly #deps: SweepDependencies;
  readonly #prepareTask: PrepareLetterTask;
  /** The first letter id by reason. */
  readonly #firstLetterIdByProblem: Map<string, string> = new Map();
  readonly #reasons: ReasonCounts = new ReasonCounts();
  #pendingCount = 0;
  #pendingBytes = 0;
  #nextStartMs: number | undefined;
  #wakeSettlementWaiter: (() => void) | undefined;

  constructor(deps: SweepDependencies, prepareTask: PrepareLetterTask) {
    this.#deps = deps;
    this.#prepareTask = prepareTask;
  }

  /** Runs the scan from open to close. @param stop ends the action's resources while the queues are still open. */
  async run(stop?: () => Promise<void>): Promise<Omit<DeadLetterResult, 'routes'>> {
    const { scan, copyPublisher, options } = this.#deps;
    try {
      await scan.open();
      for (const cursor of scan.cursors) await this.#sweepQueue(cursor);
    } catch (error) {
      scan.fail(error);
    }
    while (this.#pendingCount > 0) await this.#awaitNextSettlement();
    await stop?.();
    await copyPublisher.close();
    await scan.close();
    const problems = [...this.#firstLetterIdByProblem].map(([reason, id]) => ({ id, reason }));
    const reasons = options.dryRun === true && { reasons: this.#reasons.result() };
    return { ...scan.counts, interrupted: scan.signal.aborted, problems, snapshot: scan.endIdByPartition, ...reasons };
  }

  async #sweepQueue(cursor: BacklogCursor): Promise<void> {
    const { scan, options } = this.#deps;
    const partitions = new Map<string, AckRangeCounter>();
    for (let entry = await scan.next(cursor); entry !== undefined; entry = await scan.next(cursor)) {
      const letters = entry.map((message) => new StoredLetter(message, cursor.queue));
      const started: StartedLetterTask[] = [];
      for (const letter of letters) {
        const work = scan.countAndMatch(letter) ? await this.#prepareTaskOrSkip(letter, cursor, entry) : undefined;
        if (options.dryRun === true && work !== undefined)
          this.#reasons.add(letter.redactAndTruncate(letter.reason ?? ''));
        if (options.dryRun === true || !letter.belongsToQueue) continue;
        started.push(work === undefined ? { letter, outcome: 'unprocessed' } : await this.#startTask(letter, work));
      }
      if (options.dryRun === true) continue;
      const { id } = entry[0];
      const ranges = partitions.get(id.topic) ?? new AckRangeCounter();
      partitions.set(id.topic, ranges);
      if (await this.#shouldEntryStayInPlace(started, ranges)) ranges.recordRetained(id);
      else {
        ranges.recordRemoved();
        void this.#settleEntry(cursor, entry, started);
        while (this.#pendingCount >= MAX_PENDING_LETTERS || this.#pendingBytes >= MAX_PENDING_BYTES)
          await this.#awaitNextSettlement();
      }
    }
  }

  async #prepareTaskOrSkip(
    letter: StoredLetter,
    cursor: BacklogCursor,
    entry: EntryMessages,
  ): Promise<LetterTask | undefined> {
    const { scan, payloadCodec } = this.#deps;
    // The rest of a batch must be movable, and it has the same schema as this letter.
    const stored = entry.length > 1 ? await payloadCodec.loadCopyablePayload(letter) : undefined;
    const work = typeof stored === 'string' ? stored : await this.#prepareTask(letter, cursor);
    if (typeof work !== 'string') return work;
    scan.counts.selected -= 1;
    scan.counts.skipped += 1;
    if (this.#firstLetterIdByProblem.size < MAX_REPORTED_PROBLEMS && !this.#firstLetterIdByProblem.has(work))
      this.#firstLetterIdByProblem.set(work, letter.id);
    return undefined;
  }

  async #startTask(letter: StoredLetter, work: LetterTask): Promise<StartedLetterTask> {
    const { scan, options } = this.#deps;
    if (options.ratePerSecond !== undefined) {
      const nowMs = scan.clock.elapsedMs();
      const startMs = Math.max(this.#nextStartMs ?? nowMs, nowMs - RATE_LIMIT_CATCH_UP_MS);
      this.#nextStartMs = startMs + 1_000 / options.ratePerSecond;
      if (startMs > nowMs) await sleep(scan.clock, Math.ceil(startMs - nowMs), scan.signal);
    }
    if (scan.signal.aborted) return { letter, outcome: 'unprocessed' };
    const outcome = work().catch((error: unknown): LetterOutcome => {
      scan.fail(error);
      return 'unprocessed';
    });
    return { letter, outcome };
  }

  /** An entry that belongs to another subscription never stays, or this one would retain it forever. */
  async #shouldEntryStayInPlace(started: readonly StartedLetterTask[], ranges: AckRangeCounter): Promise<boolean> {
    const [first] = started;
    if (first === undefined || started.some(({ outcome }) => outcome !== 'unprocessed')) return false;
    return (
      !ranges.isAtRangeLimit || typeof (await this.#deps.payloadCodec.loadCopyablePayload(first.letter)) === 'string'
    );
  }

  async #settleEntry(
    cursor: BacklogCursor,
    entry: EntryMessages,
    started: readonly StartedLetterTask[],
  ): Promise<void> {
    const bytes = entry.reduce((sum, { payload }) => sum + (payload?.length ?? 0), 0);
    const ids = entry.map(({ id }) => id);
    this.#pendingCount += entry.length;
    this.#pendingBytes += bytes;
    await this.#removeEntryAfterTasks(cursor, ids, started).catch((error: unknown) => this.#deps.scan.fail(error));
    this.#pendingCount -= entry.length;
    this.#pendingBytes -= bytes;
    this.#wakeSettlementWaiter?.();
  }

  async #removeEntryAfterTasks(
    { subscription }: BacklogCursor,
    ids: readonly MessageId[],
    started: readonly StartedLetterTask[],
  ): Promise<void> {
    const { scan } = this.#deps;
    const outcomes = await Promise.all(started.map(async ({ outcome }) => outcome));
    const unprocessed = started.filter((_, index) => outcomes[index] === 'unprocessed');
    if (scan.signal.aborted && unprocessed.length === started.length) return;
    await Promise.all(unprocessed.map(({ letter }) => this.#moveToEndOfTopic(letter)));
    await retryOnTransientError(() => subscription.acknowledge(ids), scan);
    for (const outcome of outcomes) if (outcome !== 'unprocessed') scan.counts[outcome] += 1;
    scan.reportProgress();
  }

  async #moveToEndOfTopic(letter: StoredLetter): Promise<void> {
    const { payloadCodec, copyPublisher } = this.#deps;
    const stored = await payloadCodec.loadCopyablePayload(letter);
    if (typeof stored === 'string') throw new Error(`cannot move dead letter ${letter.id}: ${stored}`);
    const { message, id, failedAtMs, queue } = letter;
    const copy = copyMessageWithContent(message, stored, message.properties);
    const publish = await prepareMoveToEndOfTopic(copyPublisher, message.id.topic, copy, {
      id,
      failedAtMs,
      subscription: queue.subscription,
    });
    await publish();
  }

  #awaitNextSettlement(): Promise<void> {
    return new Promise((resolve) => (this.#wakeSettlementWaiter = resolve));
  }
}
