// Retries transient failures with backoff, such as an unreachable or overloaded broker or a moving topic. All opening
// operations use this, so they share one timeout setting.
import { exponentialBackoff } from '../../../core/outcome/backoff.js';
import { TransportError } from '../../../core/base/errors.js';
import { sleep } from '../../../core/base/async/waits.js';
import { alreadyClosedError } from './server-errors.js';
import type { ResolvedWireOptions } from './wire-options.js';

export interface RetryOptions extends ResolvedWireOptions {
  /** Aborts when the client has closed its connections. Ends every wait for a retry. */
  readonly closed?: AbortSignal | undefined;
}

/** Returns a function that maps the number of failed attempts to a backoff delay. */
export function createReconnectBackoff(options: ResolvedWireOptions): (failures: number) => number {
  const { reconnectMinMs: minMs, reconnectMaxMs: maxMs, random } = options;
  const backoff = exponentialBackoff({ minMs, maxMs, jitter: 'equal' });
  return (failures) => backoff(failures - 1, random);
}

/** Adds ±10%, so that clients that started together do not poll together. */
export function withJitter(everyMs: number, random: () => number): number {
  return everyMs * (0.9 + 0.2 * random());
}

export function isPermanent(error: unknown): boolean {
  return !(error instanceof TransportError && error.retriable);
}

/**
 * Retries until an attempt succeeds or fails permanently, or `operationTimeoutMs` expires.
 * @param shouldStop identifies permanent errors.
 * @throws the error of the last attempt.
 */
export async function retryTransient<T>(
  attempt: () => Promise<T>,
  options: RetryOptions,
  shouldStop: (error: unknown) => boolean = isPermanent,
): Promise<T> {
  const { clock, operationTimeoutMs } = options;
  // Slightly before the timeout, so that a caller with the same timeout receives the real cause.
  const lastAttemptMs = clock.now() + Math.floor(operationTimeoutMs * 0.95);
  for (let failures = 1; ; failures += 1) {
    try {
      return await attempt();
    } catch (error) {
      const remainingMs = lastAttemptMs - clock.now();
      if (shouldStop(error) || remainingMs <= 0) throw error;
      // Built only now, because every request of a transaction passes through here and nearly all succeed.
      const waitMs = createReconnectBackoff(options)(failures);
      await sleep(clock, Math.min(waitMs, remainingMs), options.closed);
      if (options.closed?.aborted === true) throw alreadyClosedError('the wire client');
    }
  }
}
