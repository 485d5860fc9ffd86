// Queues calls until pending acknowledgements are recovered, then runs them in order (T-20).
import { catchIfPromise } from '../../../core/base/errors.js';
import * as errors from './pending-ack-errors.js';
import type { PendingAckStore } from './pending-ack-store.js';

/** `error` means that the stored acks could not be read. It lasts until the subscription is reopened (T-20). */
export type PendingAcksState = 'none' | 'initializing' | 'ready' | 'error' | 'closed';

interface QueuedCall {
  readonly start: () => void;
  readonly reject: (error: Error) => void;
}

export interface PendingAckStoreOpenerHooks {
  open(): Promise<PendingAckStore>;
  /** Restores the pending acks from the store. */
  replay(store: PendingAckStore): Promise<void>;
}

export class PendingAckStoreOpener {
  readonly #hooks: PendingAckStoreOpenerHooks;
  #state: PendingAcksState = 'none';
  #store: PendingAckStore | undefined;
  #opening: Promise<void> | undefined;
  #openError: unknown;
  readonly #queuedCalls: QueuedCall[] = [];

  constructor(hooks: PendingAckStoreOpenerHooks) {
    this.#hooks = hooks;
  }

  get state(): PendingAcksState {
    return this.#state;
  }

  /** Undefined unless the state is `ready`. */
  get store(): PendingAckStore | undefined {
    return this.#state === 'ready' ? this.#store : undefined;
  }

  /** Resolves when the store is ready. @throws TransportError BROKER_ERROR, retriable. */
  async open(): Promise<void> {
    if (this.#isClosed) throw errors.pendingAcksClosedError();
    this.#opening ??= this.#open();
    return this.#opening;
  }

  /**
   * Runs `call` as soon as the store is ready.
   * @throws TransportError BROKER_ERROR, retriable, in the states `error` and `closed`.
   */
  async runWhenReady(call: (store: PendingAckStore) => Promise<void>): Promise<void> {
    if (this.#isClosed) throw errors.pendingAcksClosedError();
    if (this.#state === 'error') throw errors.replayFailedError(this.#openError);
    const { store } = this;
    if (store !== undefined) return call(store);
    const passed = new Promise<void>((resolve, reject) => {
      const start = (): void => void this.runWhenReady(call).then(resolve, reject);
      this.#queuedCalls.push({ start, reject });
    });
    catchIfPromise(this.open());
    return passed;
  }

  /** Rejects further calls. @param inProgress Waits for the calls in progress before the store is closed. */
  async close(inProgress: () => Promise<unknown>): Promise<void> {
    this.#state = 'closed';
    this.#rejectQueuedCalls(errors.pendingAcksClosedError());
    await inProgress();
    await this.#store?.close();
    // Wait for a running replay, so that it cannot modify the subscription after a new instance takes over.
    await this.#opening?.catch(() => undefined);
  }

  get #isClosed(): boolean {
    return this.#state === 'closed';
  }

  async #open(): Promise<void> {
    this.#state = 'initializing';
    try {
      this.#store = await this.#hooks.open();
      if (!this.#isClosed) await this.#hooks.replay(this.#store);
    } catch (cause) {
      await this.#onOpenFailed(cause);
    }
    if (this.#isClosed) {
      await this.#store?.close();
      throw errors.pendingAcksClosedError();
    }
    this.#state = 'ready';
    for (const { start } of this.#queuedCalls.splice(0)) start();
    // Catch up on events that were missed during recovery (T-41).
    void this.#store?.reconcile();
  }

  async #onOpenFailed(cause: unknown): Promise<void> {
    if (this.#isClosed) return;
    this.#state = 'error';
    this.#openError = cause;
    const error = errors.replayFailedError(cause);
    this.#rejectQueuedCalls(error);
    await this.#store?.close().catch(() => undefined);
    throw error;
  }

  #rejectQueuedCalls(error: Error): void {
    for (const { reject } of this.#queuedCalls.splice(0)) reject(error);
  }
}
