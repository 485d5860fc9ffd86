// Prepares statements lazily and caches them. Preparing often costs more than running, and a user's connection may need
// only a few.
import type { SqliteConnection, SqliteStatement } from './sqlite-driver.js';

export function createStatementCache(connection: SqliteConnection): (sql: string) => SqliteStatement {
  const prepared = new Map<string, SqliteStatement>();
  return (sql) => {
    const known = prepared.get(sql);
    if (known !== undefined) return known;
    const statement = connection.prepare(sql);
    prepared.set(sql, statement);
    return statement;
  };
}
