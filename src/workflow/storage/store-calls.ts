// The one way from this folder to the store. Each call is described by an operation, and passes through the policies
// that add a timeout, report a stall or retry it.
import type { EarlyCallStore } from '../../ports/workflow/early-calls.js';
import type { StoreTraits } from '../../ports/store-traits.js';
import type { WorkflowStore } from '../../ports/workflow/workflow-store.js';
import type { SnapshotReader } from './snapshot-cache.js';

export interface StoreOperation {
  /** Names the call in errors, logs and stalls. */
  readonly label: string;
  /** What the store does. Some questions, such as `receipts.has`, are answered by a write. */
  readonly access: 'read' | 'write';
}

/** Decides how a call is made. It may make any number of attempts. */
export type CallPolicy = <T>(operation: StoreOperation, attempt: () => Promise<T>) => Promise<T>;

export interface StoreConnection {
  /** Encodes and decodes values with the workflow codec. */
  readonly store: WorkflowStore & EarlyCallStore;
  /** The user's store. Its reads leave values encoded, so they also work when the codec's key is lost. */
  readonly plain: WorkflowStore;
  /** Like `plain`, but a repeated read fetches only what is new. */
  readonly snapshots: SnapshotReader;
  /** The traits of `plain`. They hold for `store` too, because the codec passes the hints on. */
  readonly traits: StoreTraits;
  readonly now: () => number;
}

type Call<T> = (connection: StoreConnection) => Promise<T>;

export class StoreCalls {
  readonly #connection: StoreConnection;
  readonly #policy: CallPolicy;

  constructor(connection: StoreConnection, policy: CallPolicy) {
    this.#connection = connection;
    this.#policy = policy;
  }

  get traits(): StoreTraits {
    return this.#connection.traits;
  }

  now(): number {
    return this.#connection.now();
  }

  read<T>(label: string, call: Call<T>): Promise<T> {
    return this.#policy({ label, access: 'read' }, () => call(this.#connection));
  }

  write<T>(label: string, call: Call<T>): Promise<T> {
    return this.#policy({ label, access: 'write' }, () => call(this.#connection));
  }

  through(outer: CallPolicy): StoreCalls {
    return new StoreCalls(this.#connection, (operation, attempt) =>
      outer(operation, () => this.#policy(operation, attempt)),
    );
  }
}
