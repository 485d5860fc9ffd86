// Moves the notifications of a transaction behind its end. Inside the transaction, a NOTIFY holds a server-wide lock
// until the commit is durable. On its own, it has nothing to flush, and releases the lock at once.
import type { PostgresQuerier } from './postgres-client.js';

/** The clients whose transaction Pulsework ends itself, each with the channels to notify afterwards. */
const lateChannelsByClient: WeakMap<PostgresQuerier, Set<string>> = new WeakMap();

export function attachLateChannels(client: PostgresQuerier, channels: Set<string>): void {
  lateChannelsByClient.set(client, channels);
}

export function detachLateChannels(client: PostgresQuerier): void {
  lateChannelsByClient.delete(client);
}

/** Undefined if the user ends the transaction. */
export function lateChannelsOf(client: PostgresQuerier): Set<string> | undefined {
  return lateChannelsByClient.get(client);
}
