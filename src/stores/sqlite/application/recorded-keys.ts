// Looks up idempotency keys through a connection that creates, migrates and writes nothing.
import { existsSync } from 'node:fs';
import { SqliteFile, type SqliteFileOptions } from '../database/sqlite-file.js';
import { SqliteIdempotencyStatements } from './sqlite-idempotency-statements.js';

/** @param now SQL expression for the current time, for tests */
export async function findRecordedKeys(
  options: SqliteFileOptions,
  keys: readonly string[],
  now?: string,
): Promise<readonly string[]> {
  const { pathOrDatabase } = options;
  if (!('exec' in pathOrDatabase) && !existsSync(pathOrDatabase.path)) return [];
  const file = new SqliteFile({ ...options, isReadOnly: true });
  try {
    const connection = await file.open();
    return await file.read(() => {
      if (!SqliteIdempotencyStatements.hasTable(connection)) return [];
      const statements = new SqliteIdempotencyStatements(connection, now);
      return keys.filter((key) => statements.isRecorded(key));
    });
  } finally {
    await file.close();
  }
}
