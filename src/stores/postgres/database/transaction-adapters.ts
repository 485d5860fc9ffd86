// Adapts the transactions of query libraries for `outbox.add`. The types are structural, so no library is imported.
import { ConfigurationError } from '../../../core/base/errors.js';
import type { PostgresQuerier, PostgresResult, PostgresRow } from './postgres-client.js';

/** Matches a parameter such as `$1`, or quoted text, which may contain something that looks like one. */
const PARAMETER_OR_QUOTED_PATTERN = /"[^"]*"|'[^']*'|\$(\d+)/g;

/** Prisma 8 returns only the columns that a query declares. `outbox.add` reads one column from each kind of statement. */
const PRISMA_COLUMNS = { select: { id: 'pg/text@1' }, insert: { changed: 'pg/int8@1' } } as const;

interface Prisma8Transaction {
  readonly raw: {
    sql(strings: TemplateStringsArray, ...values: unknown[]): { returnsRow(columns: object): { build(): unknown } };
  };
  query(plan: unknown): PromiseLike<unknown>;
}

type Prisma7Transaction = { $queryRawUnsafe(text: string, ...values: unknown[]): PromiseLike<unknown> };

/**
 * Adapts a Prisma transaction for `outbox.add`.
 * @throws ConfigurationError if `tx` is not a transaction.
 */
export function fromPrisma(
  tx: Prisma7Transaction | { readonly raw: { readonly sql: unknown }; query(plan: never): unknown },
): PostgresQuerier {
  // A test's fake may have the members of neither version.
  if ('raw' in tx && hasMethod(tx, 'query') && !hasMethod(tx, '$queryRawUnsafe')) {
    return fromPrisma8(tx as Prisma8Transaction);
  }
  requireTransaction(!hasMethod(tx, '$connect'), 'fromPrisma', 'prisma.$transaction');
  return createQuerier((text, values) => (tx as Prisma7Transaction).$queryRawUnsafe(text, ...values));
}

function fromPrisma8(tx: Prisma8Transaction): PostgresQuerier {
  // The client and a serverless connection have every other member of a transaction.
  requireTransaction('invalidated' in tx, 'fromPrisma', 'db.transaction');
  return createQuerier((text, values) => {
    const { strings, parameters } = splitAtParameters(text, values);
    const statement = tx.raw.sql(Object.assign(strings, { raw: strings }), ...parameters);
    return tx.query(statement.returnsRow(PRISMA_COLUMNS[text.startsWith('SELECT') ? 'select' : 'insert']).build());
  });
}

/**
 * Adapts a Drizzle transaction for `outbox.add`.
 * @param sql the `sql` tag from `drizzle-orm`.
 * @throws ConfigurationError if `tx` is not a transaction.
 */
export function fromDrizzle<Query>(
  tx: { execute(query: Query): PromiseLike<unknown> },
  sql: (strings: TemplateStringsArray, ...values: unknown[]) => Query,
): PostgresQuerier {
  requireTransaction(hasMethod(tx, 'rollback'), 'fromDrizzle', 'db.transaction');
  return createQuerier((text, values) => {
    const { strings, parameters } = splitAtParameters(text, values);
    return tx.execute(sql(Object.assign(strings, { raw: strings }), ...parameters));
  });
}

/**
 * Adapts a Kysely transaction for `outbox.add`.
 * @throws ConfigurationError if `tx` is not a transaction.
 */
export function fromKysely(tx: {
  readonly isTransaction: boolean;
  executeQuery(query: object): PromiseLike<unknown>;
}): PostgresQuerier {
  requireTransaction(tx.isTransaction, 'fromKysely', 'db.transaction().execute');
  return createQuerier((sql, parameters) => {
    const query = { kind: 'RawNode', sqlFragments: [sql], parameters: [] };
    return tx.executeQuery({ sql, parameters, query, queryId: { queryId: 'pulsework' } });
  });
}

/**
 * Adapts a Knex transaction for `outbox.add`.
 * @throws ConfigurationError if `tx` is not a transaction.
 */
export function fromKnex(tx: {
  readonly isTransaction?: boolean | undefined;
  raw(text: string, values: readonly unknown[]): PromiseLike<unknown>;
}): PostgresQuerier {
  requireTransaction(tx.isTransaction === true, 'fromKnex', 'knex.transaction');
  return createQuerier((text, values) => {
    const { strings, parameters } = splitAtParameters(text, values);
    return tx.raw(strings.map((part) => part.replaceAll('?', '\\?')).join('?'), parameters);
  });
}

/**
 * Adapts a postgres.js transaction for `outbox.add`.
 * @throws ConfigurationError if `tx` is not a transaction.
 */
export function fromPostgresJs(tx: { unsafe(text: string, values: never[]): PromiseLike<unknown> }): PostgresQuerier {
  requireTransaction(hasMethod(tx, 'savepoint'), 'fromPostgresJs', 'sql.begin');
  return createQuerier((text, values) => tx.unsafe(text, values as never[]));
}

/** @param run resolves with the rows, or with an object that has `rows`. */
function createQuerier(run: (text: string, values: unknown[]) => PromiseLike<unknown>): PostgresQuerier {
  return {
    query: async (text, values = []): Promise<PostgresResult> => {
      const result = (await run(text, values)) as PostgresRow[] | Pick<PostgresResult, 'rows'>;
      return { rows: rowsOf(result), rowCount: null };
    },
  };
}

/** Some libraries resolve with the bare rows. TypeORM's `query` does, and its types let it pass for a client. */
export function rowsOf(result: PostgresRow[] | Pick<PostgresResult, 'rows'>): readonly PostgresRow[] {
  return Array.isArray(result) ? result : result.rows;
}

function splitAtParameters(text: string, values: readonly unknown[]): { strings: string[]; parameters: unknown[] } {
  const strings: string[] = [];
  const parameters: unknown[] = [];
  let start = 0;
  for (const match of text.matchAll(PARAMETER_OR_QUOTED_PATTERN)) {
    if (match[1] === undefined) continue;
    strings.push(text.slice(start, match.index));
    parameters.push(values[Number(match[1]) - 1]);
    start = match.index + match[0].length;
  }
  return { strings: [...strings, text.slice(start)], parameters };
}

function hasMethod(value: object, name: string): boolean {
  return typeof Reflect.get(value, name) === 'function';
}

function requireTransaction(isTransaction: boolean, adapter: string, begin: string): void {
  if (isTransaction) return;
  throw new ConfigurationError([
    `${adapter} needs a transaction, or a rollback would not remove the message; pass the "tx" from ${begin}(async (tx) => ...)`,
  ]);
}
