// Passes the messages of a reader to a function, and tells when it has caught up with the topic.
import { PulseworkError, TransportError } from '../../core/base/errors.js';
import { endsWithin } from '../../core/base/async/waits.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { Clock } from '../../ports/clock.js';
import type { TopicReader } from '../../ports/transport.js';

/** Compaction can remove the message that was the last one, so an idle reader asks again. */
const IDLE_CHECK_INTERVAL_MS = 100;
/** Lets timers and I/O run while the embedded broker delivers a long topic. */
const MAX_MESSAGES_PER_TURN = 4_096;

export interface TableFeedOptions {
  readonly reader: TopicReader;
  /** Returns a promise if the next message must wait. */
  readonly apply: (message: ReceivedMessage) => Promise<void> | void;
  /** Ends the feed and every wait. */
  readonly signal: AbortSignal;
  /** Called if the reader or `apply` fails. Must abort `signal`. */
  readonly onFailed: (error: unknown) => void;
  readonly clock: Clock;
  /** How long `catchUp` waits without a message. */
  readonly idleTimeoutMs: number;
}

export class TableFeed {
  readonly #options: TableFeedOptions;
  /** Each function resolves its waiter if the end that it waits for is reached. */
  readonly #endChecks: Set<() => void> = new Set();
  /** Set by the first `catchUp`, which begins the reading. */
  #ended: Promise<void> | undefined;
  #appliedCount = 0;
  #isApplying = false;
  #isClosed = false;

  constructor(options: TableFeedOptions) {
    this.#options = options;
  }

  /** Resolves once every message that was stored before the call is applied. @throws the signal's reason. */
  async catchUp(): Promise<void> {
    const { reader, signal, clock, idleTimeoutMs } = this.#options;
    const wasEndReturned = await reader.noteEnd();
    const done = Promise.withResolvers<void>();
    const check = (): void => {
      if (signal.aborted || (!this.#isApplying && wasEndReturned())) done.resolve();
    };
    this.#endChecks.add(check);
    signal.addEventListener('abort', check);
    // A message that the reader has just returned reaches `apply` before the next turn. The first call does not wait
    // for one, so that an empty table loads in a test that does not advance its virtual clock.
    if (this.#ended === undefined) check();
    else clock.nextTurn(check);
    this.#ended ??= this.#run().catch(this.#options.onFailed);
    try {
      let count = this.#appliedCount;
      let idleSinceMs = clock.elapsedMs();
      while (!(await endsWithin(clock, done.promise, IDLE_CHECK_INTERVAL_MS))) {
        if (count !== this.#appliedCount) [count, idleSinceMs] = [this.#appliedCount, clock.elapsedMs()];
        else if (await this.#hasAppliedAll()) break;
        else if (clock.elapsedMs() - idleSinceMs >= idleTimeoutMs) {
          throw new PulseworkError('CALL_TIMED_OUT', `no message was read for ${idleTimeoutMs} ms`);
        }
      }
    } finally {
      this.#endChecks.delete(check);
      signal.removeEventListener('abort', check);
    }
    signal.throwIfAborted();
  }

  /** Resolves when `apply` is no longer running. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([this.#options.reader.close(), this.#ended]);
  }

  async #hasAppliedAll(): Promise<boolean> {
    if (await this.#options.reader.hasMessageAvailable()) return false;
    await this.#nextTurn();
    return !this.#isApplying;
  }

  async #run(): Promise<void> {
    const { reader, apply, signal } = this.#options;
    for (;;) {
      const message = reader.takePrefetched?.() ?? (await this.#waitForMessage());
      if (this.#isClosed || signal.aborted) return;
      if (message === undefined) {
        throw new TransportError('ALREADY_CLOSED', 'the reader was closed', { retriable: false });
      }
      const applying = apply(message);
      if (applying !== undefined) {
        this.#isApplying = true;
        await applying;
        this.#isApplying = false;
        this.#checkEnds();
      }
      this.#appliedCount += 1;
      if (this.#appliedCount % MAX_MESSAGES_PER_TURN !== 0) continue;
      this.#checkEnds();
      await this.#nextTurn();
    }
  }

  #waitForMessage(): Promise<ReceivedMessage | undefined> {
    this.#checkEnds();
    return this.#options.reader.read(this.#options.signal);
  }

  /** Called around waits instead of for every message, because a waiter can continue only then. */
  #checkEnds(): void {
    for (const check of this.#endChecks) check();
  }

  #nextTurn(): Promise<void> {
    return new Promise((resolve) => this.#options.clock.nextTurn(resolve));
  }
}
