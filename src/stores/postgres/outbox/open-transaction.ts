// Lets a statement take effect only inside a transaction of the caller. No single statement can tell such a transaction
// from its own implicit one. A local setting can, because it outlasts its statement only in an explicit transaction.
import { isClientView } from '../database/client-view.js';
import type { PostgresQuerier, PostgresResult } from '../database/postgres-client.js';

/** The Prisma adapter expects the column `id` of every SELECT. */
const MARK_SQL = `SELECT set_config('pulsework.in_transaction', 'on', true) AS id`;
const IS_MARKED_SQL = `current_setting('pulsework.in_transaction', true) = 'on'`;

/** One statement in two forms. */
export interface TransactionalSql {
  readonly plain: string;
  readonly ifMarked: string;
}

/** What a client from `pg` knows about its connection. */
interface ClientState extends PostgresQuerier {
  readonly readyForQuery?: boolean;
  readonly pipeline?: boolean;
  getTransactionStatus?(): string | null;
}

/** @param sqlWhere returns a statement that has no effect unless the given condition holds */
export function transactionalSql(sqlWhere: (condition: string) => string): TransactionalSql {
  return { plain: sqlWhere('true'), ifMarked: sqlWhere(IS_MARKED_SQL) };
}

/** Sends the statement before it returns, so that it precedes the COMMIT of a caller that does not await it. */
export async function queryIfInTransaction(
  tx: PostgresQuerier,
  sql: TransactionalSql,
  values: unknown[],
): Promise<PostgresResult> {
  // The view of an effect store runs even a late statement in a transaction.
  if (isClientView(tx) || isIdleInTransaction(tx)) return tx.query(sql.plain, values);
  const [, result] = await Promise.all([tx.query(MARK_SQL, []), tx.query(sql.ifMarked, values)]);
  return result;
}

/** Saves the round trip of the mark. The status of a busy client is stale, because a ROLLBACK may be on its way. */
function isIdleInTransaction(client: ClientState): boolean {
  return client.readyForQuery === true && client.pipeline !== true && client.getTransactionStatus?.() === 'T';
}
