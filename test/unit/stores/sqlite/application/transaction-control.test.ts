// The check of SQL texts agrees with SQLite on which of them end a transaction.
import { expect, it } from 'vitest';
import { transactionControlOf } from '../../../../../src/stores/sqlite/application/transaction-control.js';
import { isInTransaction } from '../../../../../src/stores/sqlite/database/sqlite-driver.js';
import { closedAfterTest } from '../../../../support/closed-after-test.js';
import { sqliteDrivers } from '../../../../support/fixtures/metadata-places.js';

const PARTS = [
  'COMMIT',
  'end transaction',
  'rollback',
  'ROLLBACK TRANSACTION',
  '/* ; */ COMMIT -- TO x\n',
  'ROLLBACK /* TO s */',
  'ROLLBACK TO s',
  'rollback transaction to savepoint"s"',
  'ROLLBACK TO"s"',
  `SELECT '; COMMIT; ''; END'`,
  'SELECT 1 AS "; COMMIT", 2 AS [; END], 3 AS `; ROLLBACK`',
  `SELECT 1 -- it's; COMMIT\n`,
  'SELECT CASE WHEN 1 THEN 2 END',
  'INSERT OR ROLLBACK INTO t VALUES (1)',
  'EXPLAIN COMMIT',
  `CREATE TEMP TRIGGER IF NOT EXISTS g AFTER DELETE ON t BEGIN SELECT CASE 1 WHEN 1 THEN RAISE(ROLLBACK, 'x') END; END`,
  '',
];

it.for(Object.entries(sqliteDrivers))(
  'a text is taken to end the transaction exactly if it does (%s)',
  ([, Database]) => {
    const database = closedAfterTest(new Database(':memory:'));
    database.exec('CREATE TABLE t (x)');
    const texts = PARTS.flatMap((first) => PARTS.map((second) => `${first};${second}`));

    const misjudged = texts.filter((text) => {
      database.exec('BEGIN; SAVEPOINT s');
      try {
        database.exec(text);
      } catch {
        // The second part may fail because the first has ended the transaction.
      }
      const hasEnded = !isInTransaction(database);
      if (!hasEnded) database.exec('ROLLBACK');
      return hasEnded !== ['commit', 'rollback', 'mixed'].includes(transactionControlOf(text) ?? '');
    });

    expect(misjudged).toEqual([]);
  },
);
