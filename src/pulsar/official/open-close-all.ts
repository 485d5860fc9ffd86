// Opens and closes groups of consumers or producers, so that one failure leaves none of the others open.
import { toError } from '../../core/base/errors.js';

export interface Closable {
  close(): Promise<void>;
}

/** Returns all of them, or closes those that opened and throws the first error. */
export async function openAllOrNone<T extends Closable>(opening: readonly Promise<T>[]): Promise<T[]> {
  const results = await Promise.allSettled(opening);
  const opened = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
  const failed = results.find((result) => result.status === 'rejected');
  if (failed === undefined) return opened;
  await closeAll(opened).catch(() => undefined);
  throw toError(failed.reason);
}

/** Waits for all of them, then throws the first error. */
export async function closeAll(group: Iterable<Closable>): Promise<void> {
  const results = await Promise.allSettled([...group].map((member) => member.close()));
  const failed = results.find((result) => result.status === 'rejected');
  if (failed !== undefined) throw toError(failed.reason);
}
