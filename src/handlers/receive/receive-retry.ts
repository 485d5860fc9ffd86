// Logs and retries a failed `receive` until a message arrives or the subscription ends.
import { sleep } from '../../core/base/async/waits.js';
import { isClosedError, toError } from '../../core/base/errors.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { Subscription } from '../../ports/transport.js';

/** Long enough not to spin, short enough to go on soon after a reconnect. */
export const RECEIVE_RETRY_MS = 1_000;

export interface ReceiveRetryContext {
  readonly subscription: Pick<Subscription, 'receive'>;
  readonly signal: AbortSignal;
  /** The handler's name. */
  readonly handler: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly onReceiveFailed?: ((error: Error) => void) | undefined;
}

/** @returns the next message; undefined once the subscription is closed or `signal` aborted. */
export async function retryReceive(
  failure: unknown,
  context: ReceiveRetryContext,
): Promise<ReceivedMessage | undefined> {
  const { subscription, signal, handler, logger } = context;
  let error = toError(failure);
  while (!signal.aborted && !isClosedError(error)) {
    logger.warn('receiving failed', { handler, againInMs: RECEIVE_RETRY_MS, error });
    context.onReceiveFailed?.(error);
    await sleep(context.clock, RECEIVE_RETRY_MS, signal);
    try {
      return await subscription.receive(signal);
    } catch (retryError) {
      error = toError(retryError);
    }
  }
  return undefined;
}
