// Applies an action to the selected letters, and acknowledges each entry once nothing in it can be lost. A letter is
// removed only if the query selected it and its action is confirmed, and then from every subscription that holds a copy.
//
// A broker forgets acknowledgements of part of a batch, and of too many separate ranges. In both cases the sweep moves the
// letters that stay to the end of the topic, and acknowledges their old entries too.
import { sleep } from '../../../core/base/async/waits.js';
import { AckRangeCounter } from './ack-range-counter.js';
import type { BacklogCursor } from './backlog-cursor.js';
import { prepareMoveToEndOfTopic } from './moved-letters.js';
import { ReasonCounts } from './reason-counts.js';
import type { LetterPayloadCodec } from './letter-payload-codec.js';
import { copyMessageWithContent, type MessageCopyPublisher } from '../../../core/client/message-copies.js';
import type { Scan } from './scan.js';
import type { StoredLetter } from './stored-letter.js';
import {
  messageIdsOf,
  type BacklogEntry,
  type EntryCopy,
  type HeldLetter,
  type TopicBacklog,
} from './topic-backlog.js';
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
  readonly operation: 'redrive' | 'purge';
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
  readonly #rangesByCursor: Map<BacklogCursor, AckRangeCounter> = new Map();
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
      for (const backlog of scan.backlogs) await this.#sweepTopic(backlog);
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

  async #sweepTopic(backlog: TopicBacklog): Promise<void> {
    const { scan, options } = this.#deps;
    for (let entry = await scan.next(backlog); entry !== undefined; entry = await scan.next(backlog)) {
      const started: StartedLetterTask[] = [];
      for (const held of entry.letters) {
        const { letter } = held;
        const work = scan.countAndMatch(letter) ? await this.#prepareTaskOrSkip(held, entry) : undefined;
        if (options.dryRun !== true) {
          started.push(work === undefined ? { letter, outcome: 'unprocessed' } : await this.#startTask(letter, work));
        } else if (work !== undefined) this.#reasons.add(letter.redactAndTruncate(letter.reason ?? ''));
      }
      if (options.dryRun === true) continue;
      if (await this.#shouldEntryStayInPlace(entry, started)) {
        for (const copy of entry.copies) this.#rangesOf(copy).recordRetained(copy.messages[0].id);
      } else {
        for (const copy of entry.copies) this.#rangesOf(copy).recordRemoved();
        for (const { letter } of entry.leftovers) started.push({ letter, outcome: 'unprocessed' });
        void this.#settleEntry(entry, started);
        while (this.#pendingCount >= MAX_PENDING_LETTERS || this.#pendingBytes >= MAX_PENDING_BYTES) {
          await this.#awaitNextSettlement();
        }
      }
    }
  }

  #rangesOf({ cursor }: EntryCopy): AckRangeCounter {
    return this.#rangesByCursor.getOrInsertComputed(cursor, () => new AckRangeCounter());
  }

  async #prepareTaskOrSkip({ letter, cursor }: HeldLetter, entry: BacklogEntry): Promise<LetterTask | undefined> {
    const { scan, payloadCodec } = this.#deps;
    // The rest of a batch must be movable, and it has the same schema as this letter.
    const isBatch = entry.letters.length + entry.leftovers.length > 1;
    const stored = isBatch ? await payloadCodec.loadCopyablePayload(letter) : undefined;
    const work = typeof stored === 'string' ? stored : await this.#prepareTask(letter, cursor);
    if (typeof work !== 'string') return work;
    // A purge must not reach past the letters that an export with the same limit has saved.
    scan.countAsSkipped(this.#deps.operation === 'purge');
    if (this.#firstLetterIdByProblem.size < MAX_REPORTED_PROBLEMS && !this.#firstLetterIdByProblem.has(work)) {
      this.#firstLetterIdByProblem.set(work, letter.id);
    }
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

  /** An entry that was moved for another subscription has no letters. It never stays, or it would be retained forever. */
  async #shouldEntryStayInPlace(
    { leftovers, copies }: BacklogEntry,
    started: readonly StartedLetterTask[],
  ): Promise<boolean> {
    const [first] = started;
    if (started.some(({ outcome }) => outcome !== 'unprocessed')) return false;
    if (leftovers.length > 0) return true;
    if (first === undefined) return false;
    if (!copies.some((copy) => this.#rangesOf(copy).isAtRangeLimit)) return true;
    return typeof (await this.#deps.payloadCodec.loadCopyablePayload(first.letter)) === 'string';
  }

  async #settleEntry(entry: BacklogEntry, started: readonly StartedLetterTask[]): Promise<void> {
    const messages = entry.copies[0]?.messages ?? [];
    const bytes = messages.reduce((sum, { payload }) => sum + (payload?.length ?? 0), 0);
    this.#pendingCount += messages.length;
    this.#pendingBytes += bytes;
    await this.#removeEntryAfterTasks(entry, started).catch((error: unknown) => this.#deps.scan.fail(error));
    this.#pendingCount -= messages.length;
    this.#pendingBytes -= bytes;
    this.#wakeSettlementWaiter?.();
  }

  async #removeEntryAfterTasks(
    { letters, copies }: BacklogEntry,
    started: readonly StartedLetterTask[],
  ): Promise<void> {
    const { scan } = this.#deps;
    const outcomes = await Promise.all(started.map(async ({ outcome }) => outcome));
    const unprocessed = started.filter((_, index) => outcomes[index] === 'unprocessed');
    if (scan.signal.aborted && unprocessed.length === started.length) return;
    await Promise.all(unprocessed.map(({ letter }) => this.#moveToEndOfTopic(letter)));
    // The letter stays listed until its own subscription acknowledges it, so after a crash a repeat removes every copy.
    const isOwn = ({ cursor }: EntryCopy): number => Number(cursor === letters[0]?.cursor);
    for (const copy of copies.toSorted((a, b) => isOwn(a) - isOwn(b))) {
      await retryOnTransientError(() => copy.cursor.subscription.acknowledge(messageIdsOf(copy)), scan);
    }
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
