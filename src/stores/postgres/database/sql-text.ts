// Splits an SQL text into its top-level statements, as the server's lexer would.

const WORD_START = String.raw`a-z_\u0080-\uffff`;
const LINE_COMMENT = String.raw`--[^\r\n]*`;
const PLAIN_STRING = `'[^']*'`;
const ESCAPED_PART = String.raw`'[^'\\]*(?:(?:\\[^]|'')[^'\\]*)*'`;
/** Parts that a line break separates form one string, in which a backslash keeps its meaning. */
const CONTINUATION = String.raw`[ \t\f\v]*(?:${LINE_COMMENT})?[\r\n](?:[ \t\f\v\r\n]|${LINE_COMMENT}[\r\n])*`;
const ESCAPED_STRING = `${ESCAPED_PART}(?:${CONTINUATION}${ESCAPED_PART})*`;
const DOLLAR_TAG = String.raw`\$(?:[${WORD_START}][${WORD_START}\d]*)?\$`;
/** Words are matched only so that their `$` or their last `e` cannot begin a string. */
const WORD = String.raw`[${WORD_START}][${WORD_START}\d$]*`;

const STANDARD_TOKENS = tokenPattern(PLAIN_STRING);
const BACKSLASH_TOKENS = tokenPattern(ESCAPED_STRING);
const COMMENT_MARKS = /\/\*|\*\//g;

const ROUTINE_PATTERN = /^CREATE (?:OR REPLACE )?(?:FUNCTION|PROCEDURE)\b/;
const OPEN_BODY_PATTERN = / BEGIN ATOMIC\b(?! END$)/;
const PARENTHESES_PATTERN = /\([^()]*\)/g;

/**
 * Returns each statement in upper case, with single spaces, no comments, and `?` for each string or quoted name.
 * @param hasStandardStrings the server's `standard_conforming_strings`. Without it, a backslash escapes in any string.
 */
export function outlineStatements(sql: string, hasStandardStrings: boolean): string[] {
  const parts = withoutQuotesAndComments(sql, hasStandardStrings ? STANDARD_TOKENS : BACKSLASH_TOKENS)
    .replace(/[ \t\f\v\r\n]+/g, ' ')
    .toUpperCase()
    .split(';')
    .map((part) => part.trim())
    .filter((part) => part !== '');
  const statements: string[] = [];
  let isInRoutineBody = false;
  for (const part of parts) {
    if (isInRoutineBody) {
      isInRoutineBody = part !== 'END';
    } else {
      statements.push(part);
      isInRoutineBody = opensRoutineBody(part);
    }
  }
  return statements;
}

function tokenPattern(string: string): RegExp {
  const tokens = [String.raw`/\*`, DOLLAR_TAG, LINE_COMMENT, `E${ESCAPED_STRING}`, string, '"[^"]*"', `(${WORD})`];
  return new RegExp(tokens.join('|'), 'gi');
}

function withoutQuotesAndComments(sql: string, tokens: RegExp): string {
  let outline = '';
  let end = 0;
  tokens.lastIndex = 0;
  for (let match = tokens.exec(sql); match !== null; match = tokens.exec(sql)) {
    const [token, word] = match;
    if (word !== undefined) continue;
    const isComment = token === '/*' || token.startsWith('--');
    outline += sql.slice(end, match.index) + (isComment ? ' ' : ' ? ');
    end = endOfToken(sql, token, tokens.lastIndex);
    tokens.lastIndex = end;
  }
  return outline + sql.slice(end);
}

/** The pattern matches only the opening mark of a block comment or a dollar quote. */
function endOfToken(sql: string, token: string, matchEnd: number): number {
  if (token === '/*') return endOfComment(sql, matchEnd);
  if (!token.startsWith('$')) return matchEnd;
  const closingTag = sql.indexOf(token, matchEnd);
  return closingTag === -1 ? sql.length : closingTag + token.length;
}

/** Block comments nest. */
function endOfComment(sql: string, start: number): number {
  COMMENT_MARKS.lastIndex = start;
  let depth = 1;
  while (depth > 0) {
    const mark = COMMENT_MARKS.exec(sql);
    if (mark === null) return sql.length;
    depth += mark[0] === '/*' ? 1 : -1;
  }
  return COMMENT_MARKS.lastIndex;
}

/** A body in `BEGIN ATOMIC ... END` has semicolons, but no quotes. In parentheses, these words are only names. */
function opensRoutineBody(statement: string): boolean {
  return ROUTINE_PATTERN.test(statement) && OPEN_BODY_PATTERN.test(withoutParentheses(statement));
}

function withoutParentheses(text: string): string {
  const shorter = text.replace(PARENTHESES_PATTERN, ' ');
  return shorter === text ? text : withoutParentheses(shorter);
}
