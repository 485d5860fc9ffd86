// Detects SQL that would begin or end a transaction.

/** `savepoint` also stands for RELEASE and ROLLBACK TO. `mixed` ends the transaction among other statements. */
export type TransactionControl = 'begin' | 'commit' | 'rollback' | 'savepoint' | 'mixed';

/** Most queries have none of these keywords, and skip the other patterns. */
const KEYWORD_PATTERN = /\b(?:BEGIN|COMMIT|END|ROLLBACK|SAVEPOINT|RELEASE)\b/i;
const COMMENT_OR_QUOTE_PATTERN = /(--[^\n]*|\/\*[^]*?(?:\*\/|$))|'[^']*'|"[^"]*"|`[^`]*`|\[[^\]]*\]/g;
const TRIGGER_PATTERN = /^(?:EXPLAIN\s+(?:QUERY\s+PLAN\s+)?)?CREATE\s+(?:TEMP(?:ORARY)?\s+)?TRIGGER\b/i;
const CONTROL_PATTERNS: readonly (readonly [TransactionControl, RegExp])[] = [
  ['savepoint', /^(?:SAVEPOINT|RELEASE|ROLLBACK\b[^]*\sTO)\b/i],
  ['begin', /^BEGIN\b/i],
  ['commit', /^(?:COMMIT|END)\b/i],
  ['rollback', /^ROLLBACK\b/i],
];

/** Returns undefined for a query that does not affect the transaction. */
export function transactionControlOf(sql: string): TransactionControl | undefined {
  if (!KEYWORD_PATTERN.test(sql)) return undefined;
  const controls = outlineStatements(sql).map(controlOfStatement);
  if (controls.length === 1) return controls[0];
  return controls.includes('commit') || controls.includes('rollback') ? 'mixed' : undefined;
}

function controlOfStatement(statement: string): TransactionControl | undefined {
  return CONTROL_PATTERNS.find(([, pattern]) => pattern.test(statement))?.[0];
}

/** The top-level statements, without comments, quoted text and the bodies of triggers. */
function outlineStatements(sql: string): string[] {
  const bare = sql.replace(COMMENT_OR_QUOTE_PATTERN, (_, comment) => (comment === undefined ? ' ? ' : ' '));
  const statements: string[] = [];
  let isInTrigger = false;
  for (const part of bare.split(';').map((each) => each.trim())) {
    if (isInTrigger) isInTrigger = part.toUpperCase() !== 'END';
    else if (part !== '') {
      statements.push(part);
      isInTrigger = TRIGGER_PATTERN.test(part);
    }
  }
  return statements;
}
