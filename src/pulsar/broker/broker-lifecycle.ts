// The broker lifecycle. An in-memory broker is usable immediately, and a durable one once its store is loaded.
import { alreadyClosed } from './base/broker-errors.js';
import { PulseworkError } from '../../core/base/errors.js';
import type { BrokerChange, BrokerStore, DurableBrokerStore, Stored, StoredBroker } from '../../ports/broker-store.js';
import { isDurable } from './log/broker-store.js';

export interface LifecycleHooks {
  /** Called after the store is opened and before `restore`. */
  readonly open: (stored: StoredBroker) => Promise<void>;
  /** Called once, before anything else is done to the broker. */
  readonly restore: (stored: StoredBroker) => void;
  /** Called before the store is closed, even if the broker has no store. */
  readonly close: () => Promise<void>;
}

export class BrokerLifecycle {
  readonly #store: BrokerStore;
  readonly #durableStore: DurableBrokerStore | undefined;
  readonly #hooks: LifecycleHooks;
  #opening: Promise<void> | undefined;
  #closing: Promise<void> | undefined;
  #isOpen: boolean;

  constructor(store: BrokerStore, hooks: LifecycleHooks) {
    this.#store = store;
    this.#durableStore = isDurable(store) ? store : undefined;
    this.#hooks = hooks;
    this.#isOpen = this.#durableStore === undefined;
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Safe to call again, including after a failure. */
  async open(): Promise<void> {
    if (this.#closing !== undefined) throw alreadyClosed('the embedded broker');
    this.#opening ??= this.#open();
    try {
      await this.#opening;
    } catch (error) {
      this.#opening = undefined;
      throw error;
    }
  }

  /** @throws PulseworkError ILLEGAL_STATE; TransportError ALREADY_CLOSED. */
  checkOpen(): void {
    if (this.#isOpen) return;
    if (this.#closing !== undefined) throw alreadyClosed('the embedded broker');
    const store = this.#durableStore?.name ?? '';
    throw new PulseworkError('ILLEGAL_STATE', `the broker on ${store} is not open; call await broker.open() first`);
  }

  recordChange(change: BrokerChange): void {
    this.#store.changed?.(change);
  }

  whenChangesPersisted(): Stored {
    return this.#durableStore?.written();
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #open(): Promise<void> {
    if (this.#durableStore === undefined) return;
    const stored = await this.#durableStore.open();
    await this.#hooks.open(stored);
    if (this.#closing !== undefined) throw alreadyClosed('the embedded broker');
    this.#hooks.restore(stored);
    this.#isOpen = true;
  }

  async #close(): Promise<void> {
    // An in-memory broker can still be inspected.
    if (this.#durableStore !== undefined) this.#isOpen = false;
    await this.#opening?.catch(() => undefined);
    await this.#hooks.close();
    await this.#durableStore?.close();
  }
}
