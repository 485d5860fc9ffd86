// Reference counting for a shared resource: the first user opens it and the last closes it. Calls are serialized.
import { PulseworkError } from '../base/errors.js';

export class RefCountedResource {
  readonly #resourceName: string;
  #state: 'new' | 'open' | 'closed' = 'new';
  #referenceCount = 0;
  /** The most recently queued open or close. */
  #openCloseChain: Promise<unknown> = Promise.resolve();

  /** @param subject for errors, e.g. `attempt store "file attempts.log"` */
  constructor(subject: string) {
    this.#resourceName = subject;
  }

  /** Runs `first` if the resource is not open yet, then returns `opened()`. @throws any error from `first`. */
  open<T>(first: () => Promise<void>, opened: () => T): Promise<T> {
    return this.#runSequentially(async () => {
      if (this.#referenceCount === 0) await first();
      this.#referenceCount += 1;
      this.#state = 'open';
      return opened();
    });
  }

  /** Runs `last` when the last user closes the resource. Extra calls are ignored. */
  close(last: () => Promise<void>): Promise<void> {
    return this.#runSequentially(async () => {
      if (this.#referenceCount === 0) return;
      this.#referenceCount -= 1;
      if (this.#referenceCount > 0) return;
      this.#state = 'closed';
      await last();
    });
  }

  /** Undefined while it is open. */
  notOpenError(): PulseworkError | undefined {
    switch (this.#state) {
      case 'open':
        return undefined;
      case 'closed':
        return new PulseworkError('ALREADY_CLOSED', `${this.#resourceName} was closed before the call`);
      case 'new':
        return new PulseworkError('ILLEGAL_STATE', `${this.#resourceName} is not open yet; call open() first`);
    }
  }

  /** Runs `act` after the previous operation, even if that failed. */
  #runSequentially<T>(act: () => Promise<T>): Promise<T> {
    const done = this.#openCloseChain.then(act, act);
    this.#openCloseChain = done.catch(() => undefined);
    return done;
  }
}
