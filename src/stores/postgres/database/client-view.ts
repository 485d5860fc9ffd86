// A view of a pool's client for one transaction. User code can outlive its call, as the other branches of a failed
// `Promise.all` do. On the client itself, their statements would commit alone or join the next holder's transaction.
import type { PostgresClient, PostgresQuerier } from './postgres-client.js';

const IS_VIEW: unique symbol = Symbol('pulsework.client-view');

/**
 * The properties that user code assigns to a view. The client has them too, because a wrapper of its `query` may read
 * `this.tenant`. It must not keep them, or `tx.db ??= drizzle(tx)` would hand the view to later transactions.
 */
export class LentProperties {
  #client: PostgresClient | undefined;
  readonly #originalByName: Map<PropertyKey, PropertyDescriptor | undefined> = new Map();

  constructor(client: PostgresClient) {
    this.#client = client;
  }

  lend(name: PropertyKey, value: unknown): void {
    const client = this.#client;
    if (client === undefined || name === 'query' || name === 'release') return;
    if (!this.#originalByName.has(name)) this.#originalByName.set(name, Reflect.getOwnPropertyDescriptor(client, name));
    Reflect.defineProperty(client, name, { value, writable: true, configurable: true });
  }

  takeBack(name: PropertyKey): void {
    const original = this.#originalByName.get(name);
    if (this.#client === undefined || !this.#originalByName.delete(name)) return;
    if (original === undefined) Reflect.deleteProperty(this.#client, name);
    else Reflect.defineProperty(this.#client, name, original);
  }

  /** Call before the client returns to its pool. Later assignments stay on the view. */
  takeAllBack(): void {
    for (const name of this.#originalByName.keys()) this.takeBack(name);
    this.#client = undefined;
  }
}

/** Behaves like `client`, but has its own `query`, and a `release` that does nothing. */
export function createClientView(
  client: PostgresClient,
  query: (...args: unknown[]) => unknown,
  lent: LentProperties,
): PostgresClient {
  const ownMembers = { query, release: (): void => undefined } as PostgresClient;
  const view: PostgresClient = new Proxy(ownMembers, {
    set(_, name, value): boolean {
      lent.lend(name, value);
      return Reflect.set(ownMembers, name, value);
    },
    deleteProperty(_, name): boolean {
      lent.takeBack(name);
      return Reflect.deleteProperty(ownMembers, name);
    },
    getPrototypeOf: () => Reflect.getPrototypeOf(client),
    has: (_, name) => name === IS_VIEW || Object.hasOwn(ownMembers, name) || name in client,
    get(_, name): unknown {
      if (Object.hasOwn(ownMembers, name)) return Reflect.get(ownMembers, name);
      const member: unknown = Reflect.get(client, name);
      if (typeof member !== 'function' || name === 'constructor') return member;
      // A method may use private fields, so it runs on the client. A chained call such as `on` must not reveal that.
      return new Proxy(member, {
        apply(_member, _receiver, args): unknown {
          const result: unknown = Reflect.apply(member, client, args);
          return result === client ? view : result;
        },
      });
    },
  });
  return view;
}

export function isClientView(tx: PostgresQuerier): boolean {
  return IS_VIEW in tx;
}
