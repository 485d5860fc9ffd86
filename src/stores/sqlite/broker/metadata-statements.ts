// SQL for the metadata store's tables.
import type { IndexedEntry, IndexKey, IndexRange, MetadataEntry, PathRange } from '../../../ports/metadata-store.js';
import { compareMetadataNames, childNameOf } from '../../../core/formats/metadata-rules.js';
import { createStatementCache } from '../database/prepared-statements.js';
import type { SqliteConnection, SqliteRow, SqliteStatement, SqliteValue } from '../database/sqlite-driver.js';

const SELECT_ENTRY_SQL = 'SELECT path, value, version FROM metadata_entry';
const SELECT_INDEXED_SQL = `SELECT key, path, value, version FROM metadata_index JOIN metadata_entry USING (path) WHERE name = ?`;
const INDEX_ORDER_LIMIT_SQL = 'ORDER BY key, path LIMIT ?';
/** SQLite treats a negative LIMIT as unlimited. */
const NO_LIMIT = -1;

export class MetadataStatements {
  readonly #connection: SqliteConnection;
  readonly #prepare: (text: string) => SqliteStatement;

  constructor(connection: SqliteConnection) {
    this.#connection = connection;
    this.#prepare = createStatementCache(connection);
  }

  get(path: string): MetadataEntry | undefined {
    const row = this.#prepare(`${SELECT_ENTRY_SQL} WHERE path = ?`).get(path);
    return row === undefined ? undefined : entryFromRow(row);
  }

  versionOf(path: string): number | undefined {
    const row = this.#prepare('SELECT version FROM metadata_entry WHERE path = ?').get(path);
    return row === undefined ? undefined : Number(row['version']);
  }

  /** @param isNew true if there are no old index rows to delete */
  put(entry: MetadataEntry, indexes: readonly IndexKey[], isNew: boolean): void {
    if (!isNew) this.#removeFromIndexes(entry.path);
    this.#prepare('INSERT OR REPLACE INTO metadata_entry VALUES (?, ?, ?)').run(entry.path, entry.value, entry.version);
    for (const { index, key } of indexes) {
      this.#prepare('INSERT INTO metadata_index VALUES (?, ?, ?)').run(index, key, entry.path);
    }
  }

  delete(path: string): void {
    this.#removeFromIndexes(path);
    this.#prepare('DELETE FROM metadata_entry WHERE path = ?').run(path);
  }

  /** Versions and sequences share this counter. Numbers are never reused. */
  incrementVersionCounter(): number {
    this.#prepare('UPDATE metadata_number SET last = last + 1').run();
    return this.readVersionCounter();
  }

  readVersionCounter(): number {
    return Number(this.#prepare('SELECT last FROM metadata_number').get()?.['last']);
  }

  /** Changes whenever another connection modifies the file. */
  readDataVersion(): SqliteValue | undefined {
    return this.#connection.pragma('data_version');
  }

  /** Both bounds are exclusive. */
  hasPathBetween(after: string, to: string): boolean {
    return (
      this.#prepare('SELECT 1 FROM metadata_entry WHERE path > ? AND path < ? LIMIT 1').get(after, to) !== undefined
    );
  }

  scan({ from = '', after, to, limit = NO_LIMIT }: PathRange): readonly MetadataEntry[] {
    const [bounds, values] = buildWhereClause([
      // Pass a single lower bound. Given two, SQLite may seek to the looser one.
      after !== undefined && compareMetadataNames(after, from) >= 0 ? ['path > ?', after] : ['path >= ?', from],
      ['path < ?', to],
    ]);
    return this.#prepare(`${SELECT_ENTRY_SQL} WHERE ${bounds} ORDER BY path LIMIT ?`)
      .all(...values, limit)
      .map(entryFromRow);
  }

  scanIndex({ index, key, from = '', after, to, limit = NO_LIMIT }: IndexRange): readonly IndexedEntry[] {
    const [bounds, values] = buildWhereClause([
      ['key = ?', key],
      ['key >= ?', key === undefined ? maxString(from, after?.key) : undefined],
      ['key < ?', to],
      // Within one key, compare only the path, or SQLite scans all earlier rows.
      after?.key === key ? ['path > ?', after?.path] : ['(key, path) > (?, ?)', after && [after.key, after.path]],
    ]);
    return this.#prepare(`${SELECT_INDEXED_SQL} AND ${bounds} ${INDEX_ORDER_LIMIT_SQL}`)
      .all(index, ...values, limit)
      .map((row) => ({ key: String(row['key']), ...entryFromRow(row) }));
  }

  /** Needs one seek per child, regardless of its descendants. @param above a path that ends in a slash */
  listChildNames(above: string): ReadonlySet<string> {
    const names = new Set<string>();
    const end = `${above.slice(0, -1)}0`; // '0' sorts directly after '/'
    const seek = this.#prepare('SELECT path FROM metadata_entry WHERE path >= ? AND path < ? ORDER BY path LIMIT 1');
    for (let row = seek.get(above, end); row !== undefined;) {
      const path = String(row['path']);
      const name = childNameOf(above, path);
      names.add(name);
      // Siblings such as `name-2` sort between `name` and its descendants. Paths never contain NUL.
      const reached = path.length === above.length + name.length ? `${path}\u0001` : `${above}${name}0`;
      row = seek.get(reached, end);
    }
    return names;
  }

  #removeFromIndexes(path: string): void {
    this.#prepare('DELETE FROM metadata_index WHERE path = ?').run(path);
  }
}

function maxString(name: string, other: string | undefined): string {
  return other !== undefined && compareMetadataNames(other, name) > 0 ? other : name;
}

type SqlCondition = readonly [sql: string, value: string | readonly string[] | undefined];

/** Joins the bounds that have a value. */
function buildWhereClause(bounds: readonly SqlCondition[]): [sql: string, values: readonly string[]] {
  const given = bounds.filter(([, value]) => value !== undefined);
  return [given.map(([sql]) => sql).join(' AND '), given.flatMap(([, value]) => value as string | readonly string[])];
}

function entryFromRow(row: SqliteRow): MetadataEntry {
  return { path: String(row['path']), value: row['value'] as Uint8Array, version: Number(row['version']) };
}
