// Retries calls during a broker outage.
import { TransportError } from '../../../core/base/errors.js';
import { seconds } from '../../../core/base/options.js';
import { sleep } from '../../../core/base/async/waits.js';
import type { Clock } from '../../../ports/clock.js';

/** A broker crash stalls its topics for about a minute. */
const OUTAGE_TIMEOUT_MS = seconds(90);
const RETRY_DELAY_MS = 100;

/** Repeats a call while it fails with a transient error. @throws the last error after `limitMs` or an abort. */
export async function retryOnTransientError<T>(
  call: () => Promise<T>,
  { clock, signal }: { readonly clock: Clock; readonly signal: AbortSignal },
  limitMs: number = OUTAGE_TIMEOUT_MS,
): Promise<T> {
  const deadlineMs = clock.elapsedMs() + limitMs;
  for (;;) {
    try {
      return await call();
    } catch (error) {
      const isTransient = error instanceof TransportError && error.retriable;
      if (!isTransient || signal.aborted || clock.elapsedMs() >= deadlineMs) throw error;
      await sleep(clock, RETRY_DELAY_MS);
    }
  }
}
