// Publishes rows to one topic sequentially. A transient failure is retried before any later row, which preserves order
// and keeps broker deduplication from dropping the retry.
import { exponentialBackoff } from '../../core/outcome/backoff.js';
import { toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { ClaimedRow } from '../../ports/outbox-store.js';
import { RowRefused } from './outbox-sender.js';

/** Starts short because most failures are topic moves. Grows to avoid flooding a broker that is down. */
const backoff = exponentialBackoff({ minMs: 100, maxMs: seconds(30), jitter: 'equal' });

export interface OutboxLaneParts {
  readonly clock: Clock;
  readonly random: () => number;
  readonly send: (row: ClaimedRow) => Promise<void>;
  readonly published: (row: ClaimedRow) => void;
  /** Blocks the lane until `drop` or `stop`. No later row with the key may be sent before the rejection is stored. */
  readonly refused: (row: ClaimedRow, reason: string) => void;
  readonly failed: (row: ClaimedRow, error: Error, againInMs: number) => void;
}

export class OutboxLane {
  readonly #parts: OutboxLaneParts;
  #rows: ClaimedRow[] = [];
  #running: Promise<void> | undefined;
  #timer: Timer | undefined;
  #resume: () => void = () => undefined;
  #stopped = false;
  /** Consecutive transient failures. */
  #failures = 0;

  constructor(parts: OutboxLaneParts) {
    this.#parts = parts;
  }

  /** Rows must be added in sequence order. */
  add(row: ClaimedRow): void {
    this.#rows.push(row);
    if (!this.#stopped) this.#running ??= this.#run();
  }

  /** Removes a rejected row and later rows with its key, whose numbers are void. @returns the removed rows. */
  drop(refused: ClaimedRow): readonly ClaimedRow[] {
    const { orderedBy, topic } = refused;
    const isVoid = (row: ClaimedRow): boolean =>
      row === refused || (orderedBy !== undefined && row.orderedBy === orderedBy && row.topic === topic);
    const dropped = this.#rows.filter(isVoid);
    this.#rows = this.#rows.filter((row) => !isVoid(row));
    this.#resume();
    return dropped;
  }

  /** Stops sending and waits for the publish in flight. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#timer?.cancel();
    this.#resume();
    await this.#running;
  }

  async #run(): Promise<void> {
    while (!this.#stopped) {
      const [row] = this.#rows;
      if (row === undefined) break;
      try {
        await this.#parts.send(row);
      } catch (error) {
        await this.#waitAfterFailure(row, toError(error));
        continue;
      }
      this.#failures = 0;
      this.#rows.shift();
      this.#parts.published(row);
    }
    this.#running = undefined;
  }

  async #waitAfterFailure(row: ClaimedRow, error: Error): Promise<void> {
    if (this.#stopped) return;
    const { clock, random, failed, refused } = this.#parts;
    const over = new Promise<void>((resolve) => (this.#resume = resolve));
    if (error instanceof RowRefused) refused(row, error.message);
    else {
      const delayMs = backoff(this.#failures, random);
      this.#failures += 1;
      failed(row, error, delayMs);
      this.#timer = clock.setTimer(delayMs, this.#resume);
    }
    await over;
  }
}
