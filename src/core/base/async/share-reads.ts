// Bounds the store reads of many concurrent callers that each need a current answer.

/** Concurrent callers share a read, but never one that began before their call. */
export function shareReads<T>(read: () => Promise<T>): () => Promise<T> {
  let latest: Promise<unknown> = Promise.resolve();
  let queued: Promise<T> | undefined;
  const begin = (): Promise<T> => {
    queued = undefined;
    return read();
  };
  return () => {
    queued ??= latest.then(begin, begin);
    latest = queued;
    return queued;
  };
}
