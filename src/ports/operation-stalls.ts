// Keeps one stall per named operation, however many calls or messages wait for it, and across its retries. An owner with
// a single operation, which sees every failure and success, needs only an `OperationStallTracker`.
import { Alarm } from '../core/base/async/timers.js';
import type { Clock } from './clock.js';
import type { RuntimeStall, StallReporter } from './operation-stall-tracker.js';

/** The fields of a stall that differ from the scope. Once the stall has started, only its error is updated. */
export interface NamedStall extends Partial<RuntimeStall> {
  readonly name: string;
  readonly error: Error;
}

interface StalledOperation {
  readonly name: string;
  readonly stall: { error: Error };
  readonly endStall: () => void;
  readonly expiry: Alarm;
  waiterCount: number;
}

export interface OperationStallsOptions {
  readonly clock: Clock;
  readonly stalls: StallReporter<RuntimeStall>;
  readonly scope: Omit<RuntimeStall, 'error'>;
  /**
   * How long a stall outlasts its last waiter or failure. The retry may never come, for example because another worker
   * took the work over. By default the stall ends at once.
   */
  readonly expiryMs?: number | undefined;
}

export class OperationStalls<Waiter = unknown> {
  readonly #options: OperationStallsOptions;
  readonly #operationByName = new Map<string, StalledOperation>();
  readonly #operationByWaiter = new Map<Waiter, StalledOperation>();
  #isClosed = false;

  constructor(options: OperationStallsOptions) {
    this.#options = options;
  }

  get hasWaiters(): boolean {
    return this.#operationByWaiter.size > 0;
  }

  /** The stall lasts until `clear`, or until it expires. */
  failed(name: string, error: Error): void {
    if (this.#isClosed) return;
    this.#startOrUpdate({ name, error });
    this.clearAfter(name, this.#options.expiryMs);
  }

  /** The stall lasts at least until the waiter is removed, even if other calls succeed. A waiter has one stall at a time. */
  addWaiter(waiter: Waiter, stall: NamedStall): void {
    if (this.#isClosed) return;
    const operation = this.#startOrUpdate(stall);
    if (this.#operationByWaiter.get(waiter) === operation) return;
    this.removeWaiter(waiter);
    this.#operationByWaiter.set(waiter, operation);
    operation.waiterCount += 1;
    operation.expiry.cancel();
  }

  /** @returns whether it was waiting. */
  removeWaiter(waiter: Waiter): boolean {
    const operation = this.#operationByWaiter.get(waiter);
    if (operation === undefined) return false;
    this.#operationByWaiter.delete(waiter);
    operation.waiterCount -= 1;
    this.clearAfter(operation.name, this.#options.expiryMs);
    return true;
  }

  keepWaitersWhere(stillWaits: (waiter: Waiter) => boolean): void {
    for (const waiter of this.#operationByWaiter.keys()) if (!stillWaits(waiter)) this.removeWaiter(waiter);
  }

  /** Ends a stall that has no waiters. Cheap enough to call after every success. */
  clear(name: string): void {
    if (this.#operationByName.size > 0) this.clearAfter(name, 0);
  }

  /** Like `clear`, but after `delayMs`, unless the operation stalls again. */
  clearAfter(name: string, delayMs = 0): void {
    const operation = this.#operationByName.get(name);
    if (operation?.waiterCount !== 0) return;
    if (delayMs === 0) this.#end(operation);
    else operation.expiry.set(delayMs);
  }

  /** Ends all stalls and ignores new ones. */
  close(): void {
    this.#isClosed = true;
    this.#operationByWaiter.clear();
    for (const operation of this.#operationByName.values()) this.#end(operation);
  }

  #startOrUpdate({ name, ...fields }: NamedStall): StalledOperation {
    const known = this.#operationByName.get(name);
    if (known !== undefined) {
      known.stall.error = fields.error;
      return known;
    }
    const { clock, stalls, scope } = this.#options;
    const stall = { ...scope, ...fields };
    const expiry = new Alarm(clock, () => this.clear(name));
    const operation: StalledOperation = { name, stall, endStall: stalls.stalled(stall), expiry, waiterCount: 0 };
    this.#operationByName.set(name, operation);
    return operation;
  }

  #end({ name, expiry, endStall }: StalledOperation): void {
    this.#operationByName.delete(name);
    expiry.cancel();
    endStall();
  }
}
