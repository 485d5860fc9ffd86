// Compares the check of SQL texts on `tx` with what a real server does with them.
import type pg from 'pg';
import { expect } from 'vitest';
import { transactionControlOf } from '../../src/stores/postgres/idempotency/transaction-control.js';
import { scattered } from '../support/seeded.js';
import { test } from '../support/servers/postgres/postgres-test.js';

const TEXT_COUNT = 2_000;
const FRAGMENTS = [';', '; COMMIT;', ' END ', ';ROLLBACK', "'", '"', '\\', '--', '\n', '/*', '*/', '$$', '$a$', 'é'];
const GAPS = [' ', ' ', '\n', '\t', '/**/', " /* ; /* END; */ COMMIT; ' */ ", " -- it's; COMMIT\n", '--\r'];
const ENDINGS = [
  'COMMIT',
  'commit work',
  'END',
  'End Transaction',
  'COMMIT AND CHAIN',
  'ROLLBACK',
  'rollback transaction and no chain',
  'ABORT',
  "PREPARE TRANSACTION 'x'",
];
const LOOKALIKES = [
  'BEGIN',
  'ROLLBACK TO start',
  'ROLLBACK WORK TO SAVEPOINT start',
  'SELECT CASE WHEN true THEN 1 END',
  'SELECT 1 AS commit',
  'SELECT 1 AS a$$',
  'SELECT 1 AS é$a$',
  'SELECT begin atomic FROM (SELECT 1 AS begin) t',
  'PREPARE transaction AS SELECT 1; DEALLOCATE transaction',
  'CREATE OR REPLACE PROCEDURE pg_temp.nothing() BEGIN ATOMIC END',
  'CREATE OR REPLACE FUNCTION pg_temp.one() RETURNS int BEGIN ATOMIC SELECT 2; SELECT CASE WHEN true THEN 1 END; END',
  'CREATE OR REPLACE FUNCTION pg_temp.two() RETURNS int RETURN (SELECT begin atomic FROM (SELECT 2 AS begin) t)',
];

/** Generates valid SQL only, so that the server runs each text to its end. */
function textGenerator(seed: number, hasStandardStrings: boolean): () => string {
  const random = scattered(seed);
  const pick = <T>(choices: readonly T[]): T => choices[Math.floor(random() * choices.length)]!;
  const some = (create: () => string): string[] => Array.from({ length: pick([1, 1, 2, 3, 4]) }, create);
  const noise = (): string => some(() => pick(FRAGMENTS)).join('');
  const escaped = (): string =>
    `'${noise()
      .replaceAll('\\', '\\\\')
      .replaceAll("'", pick(["''", "\\'"]))}'`;
  const plain = (): string => (hasStandardStrings ? `'${noise().replaceAll("'", "''")}'` : escaped());
  const spaced = (words: string): string => words.replaceAll(' ', () => pick(GAPS));
  const statements = [
    () => spaced(pick(ENDINGS)),
    () => spaced(pick(LOOKALIKES)),
    () => spaced(pick(LOOKALIKES)),
    () => `SELECT ${plain()}, name${plain()}`,
    () => `SELECT ${pick(['E', 'e'])}${escaped()}`,
    () => `SELECT E${escaped()}${pick(['\n', " -- it's\n ", '\n--;\n'])}${escaped()}`,
    () => `SELECT 1 AS "${noise().replaceAll('"', '""')}"`,
    () => `SELECT $$${noise().replaceAll('$', '')}$$, $A$${noise()} $A$`,
    () => `DO $body$ BEGIN PERFORM ${plain()}; BEGIN NULL; END; END; $body$`,
    () => `DO 'BEGIN IF false THEN COMMIT; END IF; END'`,
  ];
  return () => some(() => pick(['', ...GAPS]) + pick(statements)()).join(pick([';', ' ;; '])) + pick(['', ';', ' --']);
}

/** A mark that is set before the savepoint lasts exactly as long as the transaction. */
async function endsTransaction(client: pg.PoolClient, text: string): Promise<boolean> {
  await client.query(`BEGIN; SET LOCAL shop.mark = 'open'; SAVEPOINT start`);
  const error = await client.query(text).then(
    () => undefined,
    (thrown: unknown) => thrown as pg.DatabaseError,
  );
  // The server ends the transaction although it cannot prepare it, and a savepoint is gone after an ending.
  if (error !== undefined && /^(?:55000|0A000|25P01|3B001)$/.test(error.code ?? '')) {
    await client.query('ROLLBACK');
    return true;
  }
  expect(error, text).toBeUndefined();
  const results = await client.query(`SELECT current_setting('shop.mark') AS mark; ROLLBACK`);
  return (results as unknown as pg.QueryResult<{ mark: string }>[])[0]!.rows[0]!.mark !== 'open';
}

test.for([
  { seed: 1, strings: 'on' },
  { seed: 2, strings: 'off' },
])(
  'the check finds exactly the texts that end a transaction (standard_conforming_strings $strings)',
  async ({ seed, strings }, { postgres, skip }) => {
    const client = await postgres.newPool({ options: `-c standard_conforming_strings=${strings}` }).connect();
    const { rows } = await client.query<{ server_version_num: string }>('SHOW server_version_num');
    skip(Number(rows[0]!.server_version_num) < 140_000, 'BEGIN ATOMIC needs PostgreSQL 14');
    const generate = textGenerator(seed, strings === 'on');
    const disagreements: string[] = [];
    let endingCount = 0;

    for (let count = 0; count < TEXT_COUNT; count++) {
      const text = generate();
      const kind = transactionControlOf(text, strings === 'on')?.kind;
      const ends = await endsTransaction(client, text);
      if (ends) endingCount += 1;
      if (ends !== (kind !== undefined && kind !== 'begin')) disagreements.push(text);
    }
    client.release();

    expect(disagreements).toEqual([]);
    expect(endingCount).toBeGreaterThan(TEXT_COUNT / 10);
    expect(endingCount).toBeLessThan(TEXT_COUNT / 2);
  },
);
