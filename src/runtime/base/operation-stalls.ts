// Keeps one stall per operation that hangs or fails, across its retries, until the operation succeeds.
import type { Clock, Timer } from '../../ports/clock.js';
import type { RuntimeStall, StallReporter } from '../../ports/stall-slot.js';

interface StalledOperation {
  readonly stall: { error: Error };
  readonly end: () => void;
  /** Calls that are overdue and still awaited. */
  hanging: number;
  expiry: Timer | undefined;
}

export interface OperationStallsOptions {
  readonly clock: Clock;
  readonly stalls: StallReporter<RuntimeStall>;
  readonly scope: Omit<RuntimeStall, 'error'>;
  /** A stall ends if its operation is not retried within this time, for example because another worker took the work over. */
  readonly expiryMs: number;
}

export class OperationStalls {
  readonly #options: OperationStallsOptions;
  readonly #operations = new Map<string, StalledOperation>();
  #closed = false;

  constructor(options: OperationStallsOptions) {
    this.#options = options;
  }

  failed(name: string, error: Error): void {
    this.hanging(name, error)();
  }

  /** The stall lasts at least until the returned function is called, even if other calls succeed. Call it once. */
  hanging(name: string, error: Error, dependency?: string): () => void {
    if (this.#closed) return () => undefined;
    const operation = this.#operations.get(name) ?? this.#start(name, error, dependency);
    operation.stall.error = error;
    operation.expiry?.cancel();
    operation.hanging += 1;
    return () => {
      operation.hanging -= 1;
      this.clearAfter(name, this.#options.expiryMs);
    };
  }

  /** Ends an existing stall after `delayMs`, unless the operation hangs or fails again. */
  clearAfter(name: string, delayMs: number): void {
    const operation = this.#operations.get(name);
    if (operation?.hanging !== 0) return;
    operation.expiry?.cancel();
    operation.expiry = this.#options.clock.setTimer(delayMs, () => this.clear(name));
  }

  clear(name: string): void {
    if (this.#operations.size === 0) return;
    const operation = this.#operations.get(name);
    if (operation?.hanging === 0) this.#end(name, operation);
  }

  close(): void {
    this.#closed = true;
    for (const [name, operation] of this.#operations) this.#end(name, operation);
  }

  #start(name: string, error: Error, dependency: string | undefined): StalledOperation {
    const stall = { ...this.#options.scope, dependency, error };
    const operation = { stall, end: this.#options.stalls.stalled(stall), hanging: 0, expiry: undefined };
    this.#operations.set(name, operation);
    return operation;
  }

  #end(name: string, { expiry, end }: StalledOperation): void {
    this.#operations.delete(name);
    expiry?.cancel();
    end();
  }
}
