// Creates temporary schemas in the database at DATABASE_URL and drops them at the end.
import { randomUUID } from 'node:crypto';
import pg from 'pg';

const url = process.env['DATABASE_URL'] ?? '';
if (url === '') {
  console.error(
    'this example needs a PostgreSQL: set DATABASE_URL, e.g. postgres://postgres:secret@localhost:5432/postgres',
  );
  process.exit(1);
}

const run = randomUUID().slice(0, 8);
/** The service's schema. */
export const schema = `example_${run}`;
/** Pulsework needs a schema of its own. */
export const pulseworkSchema = `example_${run}_pulsework`;
export const pool = new pg.Pool({ connectionString: url, options: `-c search_path=${schema}` });
// Without a listener, a restart of the database would end the process.
pool.on('error', console.error);

export async function makeTables(): Promise<void> {
  await pool.query(`CREATE SCHEMA ${schema};
    CREATE TABLE ${schema}.placed (id text PRIMARY KEY, customer text, cents int);
    CREATE TABLE ${schema}.charge (order_id text, cents int);`);
}

export async function dropTables(): Promise<void> {
  await pool.query(`DROP SCHEMA ${schema} CASCADE; DROP SCHEMA ${pulseworkSchema} CASCADE`);
  await pool.end();
}
