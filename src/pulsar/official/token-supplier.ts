// Token suppliers for the addon. A supplier that throws would end the process, one that hangs blocks the client's network
// thread, and any supplier keeps the process alive until its client has been garbage collected.
import { toError } from '../../core/base/errors.js';
import type { Logger } from '../../ports/logger.js';
import { collectGarbage } from '../../system/garbage-collection.js';
import { safeLogger } from '../../reporting/safe-logger.js';

export type TokenSupplier = () => string | Promise<string>;

/** Never rejects. If the supplier fails, this returns the last token, or an empty one, which the broker then rejects. */
export function safeTokenSupplier(supplier: TokenSupplier, logger: Logger): () => Promise<string> {
  let last = '';
  return async () => {
    try {
      const token: unknown = await supplier();
      if (typeof token !== 'string') throw new TypeError('a token supplier must return a string');
      last = token;
    } catch (error) {
      safeLogger(logger).warn('the token supplier failed; the last token is used again', { error: toError(error) });
    }
    return last;
  };
}

/** One collection frees the client and the next its authentication object. The third allows for a late finalizer. */
const FORCED_GC_PASS_COUNT = 3;

/** Frees the suppliers of closed clients. An idle process never collects garbage by itself, so it would never exit. */
export async function releaseTokenSuppliers(logger: Logger): Promise<void> {
  try {
    await collectGarbage(FORCED_GC_PASS_COUNT);
  } catch (error) {
    const text = 'the token supplier of pulsar-client keeps the process alive; call process.exit() after shutdown';
    logger.warn(text, { error: toError(error) });
  }
}
