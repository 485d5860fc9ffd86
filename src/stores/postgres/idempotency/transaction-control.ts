// Keeps user code from ending the transaction of its handler or step. Only a top-level statement can end it, because
// the server rejects a COMMIT in a procedure or a DO block there.
//
// A query library's transaction joins the open one. A savepoint would not do: its rollback would also undo the writes
// of a parallel branch, and the message would be recorded as done without them.
import { outlineStatements } from '../database/sql-text.js';

/** How a query begins or ends a transaction, and the SQL that is sent in its place. */
export interface TransactionControl {
  readonly kind: 'begin' | 'commit' | 'rollback' | 'refused';
  readonly replacement: string;
}

/** Most queries have none of these keywords, and skip the lexer. */
const KEYWORD_PATTERN = /BEGIN|TRANSACTION|COMMIT|END\b|ROLLBACK|ABORT/i;
const BEGIN_PATTERN = /^(?:BEGIN|START TRANSACTION)\b/;
const ISOLATION_PATTERN = /ISOLATION LEVEL (?:SERIALIZABLE|\w+ \w+)/;
const END_PATTERN =
  /^(?:(?:COMMIT|END|ABORT|ROLLBACK(?!(?: WORK| TRANSACTION)? TO\b))\b|PREPARE TRANSACTION (?:U& )?\?)/;
const COMMIT_PATTERN = /^(?:COMMIT|END)(?: WORK| TRANSACTION)?(?: AND(?: NO)? CHAIN)?$/;
const ROLLBACK_PATTERN = /^(?:ROLLBACK|ABORT)(?: WORK| TRANSACTION)?(?: AND(?: NO)? CHAIN)?$/;

/** Does nothing, but fails in an aborted transaction, so that a library does not report that one as committed. */
const NO_OPERATION_SQL = 'SELECT';

const COMMIT: TransactionControl = { kind: 'commit', replacement: NO_OPERATION_SQL };
/** The chained transaction keeps the statements that follow from committing alone. */
const ROLLBACK: TransactionControl = { kind: 'rollback', replacement: 'ROLLBACK AND CHAIN' };
/** The server raises the error, so that the transaction cannot commit without the query's writes. */
const REFUSED: TransactionControl = {
  kind: 'refused',
  replacement: `DO $$ BEGIN RAISE invalid_transaction_termination USING MESSAGE =
    'this SQL text would end the transaction of tx, so it was not sent; remove its COMMIT, ROLLBACK or PREPARE TRANSACTION'; END $$`,
};

/** Returns undefined for a query that can be sent unchanged. */
export function transactionControlOf(sql: string, hasStandardStrings: boolean): TransactionControl | undefined {
  if (!KEYWORD_PATTERN.test(sql)) return undefined;
  const statements = outlineStatements(sql, hasStandardStrings);
  const only = statements.length === 1 ? (statements[0] ?? '') : '';
  if (BEGIN_PATTERN.test(only)) return joiningBegin(only);
  if (COMMIT_PATTERN.test(only)) return COMMIT;
  if (ROLLBACK_PATTERN.test(only)) return ROLLBACK;
  return statements.some((statement) => END_PATTERN.test(statement)) ? REFUSED : undefined;
}

/** The server rejects a level other than the current one. READ ONLY is dropped, because it would outlast the COMMIT. */
function joiningBegin(statement: string): TransactionControl {
  const level = ISOLATION_PATTERN.exec(statement)?.[0];
  return { kind: 'begin', replacement: level === undefined ? NO_OPERATION_SQL : `SET TRANSACTION ${level}` };
}
