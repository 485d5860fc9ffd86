// Every worker adds numbered messages to the outbox in bursts, so that the relay is busy and idle in turn. The lock on a
// key's counter orders the transactions of all workers.
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { z } from 'zod';
import type * as core from '../../../src/index.js';
import type * as postgres from '../../../src/postgres.js';
import type { Place } from './workload.js';

export const ENTRY_TOPIC = 'entries';
export const ENTRY = z.object({ key: z.number(), number: z.number() });
const KEYS = 8;
const WRITERS_PER_WORKER = 2;
const TRANSACTIONS_PER_BURST = 40;
/** The bursts of all workers begin at multiples of this. */
const BURST_INTERVAL_MS = 2_000;

/** @returns a function that stops the writers */
export function startWriters(
  api: typeof core,
  outbox: ReturnType<typeof postgres.postgresOutbox>,
  { postgresUrl, name }: Place,
): () => Promise<unknown> {
  const entries = api.topic(ENTRY_TOPIC, { payload: ENTRY });
  const stopping = new AbortController();
  const write = async (_: unknown, writer: number): Promise<void> => {
    const client = new pg.Client({ connectionString: postgresUrl });
    await client.connect();
    for (let count = 0; !stopping.signal.aborted; count++) {
      if (count % TRANSACTIONS_PER_BURST === 0) {
        await sleep(BURST_INTERVAL_MS - (api.systemClock.now() % BURST_INTERVAL_MS));
      }
      await client.query('BEGIN');
      const { rows } = await client.query<z.infer<typeof ENTRY>>(
        `UPDATE ${name}_counters SET number = number + 1 WHERE key = $1 AND is_open RETURNING key, number`,
        [(count + writer) % KEYS],
      );
      for (const entry of rows) await outbox.add(client, entries.message(entry, { key: String(entry.key) }));
      await client.query('COMMIT');
      if (rows.length === 0) break;
    }
    await client.end();
  };
  const writing = Promise.all(Array.from({ length: WRITERS_PER_WORKER }, write));
  return () => (stopping.abort(), writing);
}

export class OutboxCheck {
  readonly #pool: pg.Pool;
  readonly #table: string;
  /** In the order of their first arrivals. A new leader may repeat messages. */
  readonly #numbersByKey = Array.from({ length: KEYS }, () => new Set<number>());

  constructor(pool: pg.Pool, schema: string) {
    this.#pool = pool;
    this.#table = `${schema}_counters`;
  }

  get receivedCount(): number {
    return this.#numbersByKey.reduce((sum, { size }) => sum + size, 0);
  }

  async createTable(): Promise<void> {
    await this.#pool.query(
      `CREATE TABLE ${this.#table} AS SELECT key, 0 AS number, true AS is_open FROM generate_series(0, ${KEYS - 1}) key`,
    );
  }

  onEntry({ key, number }: z.infer<typeof ENTRY>): void {
    this.#numbersByKey[key]?.add(number);
  }

  async stopWriters(): Promise<void> {
    await this.#pool.query(`UPDATE ${this.#table} SET is_open = false`);
  }

  async findViolations(): Promise<string[]> {
    const { rows } = await this.#pool.query<z.infer<typeof ENTRY>>(`SELECT key, number FROM ${this.#table}`);
    return rows.flatMap(({ key, number: committed }) => {
      const received = [...(this.#numbersByKey[key] ?? [])];
      const place = received.findIndex((number, index) => number !== index + 1);
      if (place >= 0) return `outbox message ${received[place]} of key ${key} arrived in place ${place + 1}`;
      const isComplete = committed > 0 && received.length === committed;
      return isComplete ? [] : `${received.length} of the ${committed} outbox messages of key ${key} arrived`;
    });
  }
}
