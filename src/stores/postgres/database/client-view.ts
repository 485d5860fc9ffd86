// A view of a pool's client for one transaction. User code can outlive its call, as the other branches of a failed
// `Promise.all` do. On the client itself, their statements would commit alone or join the next holder's transaction.
import type { PostgresClient, PostgresQuerier } from './postgres-client.js';

const IS_VIEW: unique symbol = Symbol('pulsework.client-view');

/** Behaves like `client`, but has its own `query`, and a `release` that does nothing. */
export function createClientView(client: PostgresClient, query: (...args: unknown[]) => unknown): PostgresClient {
  // Assignments stay here. On the client, `tx.db ??= drizzle(tx)` would hand this view to later transactions.
  const ownMembers = { query, release: (): void => undefined } as PostgresClient;
  const view: PostgresClient = new Proxy(ownMembers, {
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
