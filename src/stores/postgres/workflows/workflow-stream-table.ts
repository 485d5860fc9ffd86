// Reads the batches of workflow streams. The table is optional: a database that an administrator has not migrated yet
// still runs workflows without streams.
import { PulseworkError } from '../../../core/base/errors.js';
import type { StoredStreamBatch, StreamBatch } from '../../../ports/workflow/workflow-store.js';
import type { PostgresRow } from '../database/postgres-client.js';
import type { PostgresDatabase } from '../database/postgres-database.js';
import { quoteIdentifier } from '../database/postgres-migrations.js';

/** With several privileges, `has_table_privilege` would be true for any one of them. A missing table gives null. */
const IS_USABLE_SQL = `SELECT bool_and(has_table_privilege(to_regclass($1), privilege)) AS is_usable
  FROM unnest(ARRAY['SELECT', 'INSERT', 'DELETE']) privilege`;

export class WorkflowStreamTable {
  readonly #database: PostgresDatabase;
  readonly #table: string;
  #isUsable = false;

  constructor(database: PostgresDatabase, schema: string) {
    this.#database = database;
    this.#table = `${quoteIdentifier(schema)}.workflow_stream`;
  }

  /** Asks again after a negative answer, because a migration may have run since. */
  async isUsable(): Promise<boolean> {
    if (this.#isUsable) return true;
    const { rows } = await this.#database.query('checking the stream table', IS_USABLE_SQL, [this.#table]);
    this.#isUsable = rows[0]?.['is_usable'] === true;
    return this.#isUsable;
  }

  /** @throws PulseworkError NOT_SUPPORTED */
  async requireUsable(): Promise<void> {
    if (await this.isUsable()) return;
    throw new PulseworkError(
      'NOT_SUPPORTED',
      `store "${this.#database.name}": workflow streams need the table ${this.#table}, which is missing or not granted to this database user; run "pulsework migrate --grant <role>" as an administrator`,
    );
  }
}

/** @param row its `batches` column joins `[seq, batch, fillsPage]` tuples with commas */
export function parseStreamBatches(row: PostgresRow | undefined): readonly StoredStreamBatch[] {
  const joined = row?.['batches'];
  const tuples = JSON.parse(`[${typeof joined === 'string' ? joined : ''}]`) as [number, StreamBatch, boolean][];
  return tuples.map(([seq, batch, fillsPage]) => ({ ...batch, seq, ...(fillsPage && { fillsPage }) }));
}
