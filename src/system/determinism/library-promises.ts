// Follows a promise of a library that has replaced the global `Promise`, such as zone.js. V8's hooks do not see it.
//
// Only the promises that derive from an operation or a combinator are followed.

type Then = PromiseLike<unknown>['then'];

export interface LibraryPromiseObserver {
  onSettled(): void;
  /** Receives each call of `then`, which `subscribe` performs. */
  onThen(subscribe: () => Promise<unknown>): Promise<unknown>;
}

/** Also handles the promise's rejection. */
export function observeLibraryPromise(promise: Promise<unknown>, observer: LibraryPromiseObserver): void {
  const then = promise.then.bind(promise);
  const onSettled = (): void => observer.onSettled();
  void then(onSettled, onSettled);
  const value = (...callbacks: Parameters<Then>): Promise<unknown> => observer.onThen(() => then(...callbacks));
  Reflect.defineProperty(promise, 'then', { value, configurable: true, writable: true });
}
