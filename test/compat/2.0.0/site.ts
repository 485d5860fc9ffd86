// The clock, broker and stores that the parts of `worker.ts` share.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { systemClock, type Clock } from 'pulsework';
import { EmbeddedBroker } from 'pulsework/embedded';
import { sqliteStore } from 'pulsework/sqlite';
import { postgresStores, sqliteStores } from '../0.0.0/stores.js';
import { writing } from '../1.5.0/workflows.js';

const [, parent = '', url, schema = ''] = process.argv.slice(2);
export const dir: string = join(parent, '1ae537ed');
mkdirSync(dir, { recursive: true });

export function clockFrom(startMs: number): Clock {
  const offsetMs = startMs - Date.now();
  return {
    now: () => systemClock.now() + offsetMs,
    elapsedMs: () => systemClock.elapsedMs(),
    setTimer: (delayMs, run) => systemClock.setTimer(delayMs, run),
    nextTurn: (run) => systemClock.nextTurn(run),
  };
}

export const clock = clockFrom(Date.UTC(2024, 0, 1, writing ? 0 : 2));

/** They have a schema of their own, because the relay of the earlier services would take the rows of their outbox. */
export function newStores() {
  return url === undefined ? sqliteStores(dir, clock) : postgresStores(url, `${schema}_added`, clock);
}

export const stores = newStores();
export const broker = new EmbeddedBroker({ clock, store: sqliteStore({ dir, clock }) });
await broker.open();
