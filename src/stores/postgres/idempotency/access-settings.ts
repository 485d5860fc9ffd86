// Tracks the role and the `search_path` of a transaction, which decide whose rows a late statement would reach.
//
// The server reports their last values when the transaction ends. Those are not enough: after `RESET ROLE`, a statement
// that was meant for a tenant's role would run with all rights. So the changes in the user's SQL are counted too.
import type { PostgresRow } from '../database/postgres-client.js';
import { outlineStatements } from '../database/sql-text.js';
import { textOf, valuesOf, type QueryArguments } from './query-arguments.js';

/** A select list, for a statement that the end of the transaction sends in any case. */
export const READ_ACCESS_SETTINGS_SQL = `current_setting('role') AS role, current_setting('search_path') AS search_path`;
/** A select list that takes the result of `AccessSettings.values`. A null leaves its setting as it is. */
export const APPLY_ACCESS_SETTINGS_SQL = `CASE WHEN $1::text IS NOT NULL THEN set_config('role', $1, true) END,
  CASE WHEN $2::text IS NOT NULL THEN set_config('search_path', $2, true) END`;

type Setting = 'role' | 'search_path';

/** Saves most texts the lexer. */
const KEYWORD_PATTERN = /ROLE|search_path|SCHEMA|set_config|RESET|AUTHORIZATION/i;
const SET_ROLE_PATTERN = /^SET (?:LOCAL |SESSION )?ROLE\b/;
const SET_SEARCH_PATH_PATTERN = /^SET (?:LOCAL |SESSION )?(?:SEARCH_PATH|SCHEMA)\b/;
/** These undo a change, which a function may have made unseen, or make one that cannot be read back. */
const OBSCURING_PATTERN = /^(?:RESET (?:ROLE|SEARCH_PATH|ALL)|(?:RE)?SET (?:LOCAL |SESSION )?SESSION AUTHORIZATION)\b/;
/** Captures the name of the setting, or the number of the parameter that has it. */
const SET_CONFIG_PATTERN = /\bset_config\s*\(\s*(?:'(\w+)'|\$(\d+))/gi;

export class AccessSettings {
  readonly #hasStandardStrings: boolean;
  readonly #changed: Set<Setting> = new Set();
  #isAmbiguous = false;
  /** Undefined until the server has reported the values, and after a later change. */
  #reported: PostgresRow | undefined;

  constructor(hasStandardStrings: boolean) {
    this.#hasStandardStrings = hasStandardStrings;
  }

  /** The parameters of `APPLY_ACCESS_SETTINGS_SQL`. Undefined if it is not clear which settings a statement expects. */
  get values(): unknown[] | undefined {
    if (this.#isAmbiguous) return undefined;
    if (this.#reported !== undefined) return [this.#reported['role'], this.#reported['search_path']];
    return this.#changed.size === 0 ? [null, null] : undefined;
  }

  /** Call for each statement of the user. */
  watch(args: QueryArguments): void {
    const sql = textOf(args);
    if (!KEYWORD_PATTERN.test(sql)) return;
    for (const statement of outlineStatements(sql, this.#hasStandardStrings)) {
      if (SET_ROLE_PATTERN.test(statement)) this.#countChange('role');
      if (SET_SEARCH_PATH_PATTERN.test(statement)) this.#countChange('search_path');
      if (OBSCURING_PATTERN.test(statement)) this.#isAmbiguous = true;
    }
    for (const [, literal, parameter] of sql.matchAll(SET_CONFIG_PATTERN)) {
      const name = String(literal ?? valuesOf(args)[Number(parameter) - 1]).toLowerCase();
      if (name === 'role' || name === 'search_path') this.#countChange(name);
    }
  }

  /** Call for a ROLLBACK of the user, which undoes the changes. */
  watchRollback(): void {
    if (this.#changed.size > 0) this.#isAmbiguous = true;
  }

  /** @param row the result of `READ_ACCESS_SETTINGS_SQL`, which an aborted transaction cannot give */
  report(row: PostgresRow | undefined): void {
    this.#reported ??= row;
  }

  #countChange(setting: Setting): void {
    if (this.#changed.has(setting)) this.#isAmbiguous = true;
    this.#changed.add(setting);
    this.#reported = undefined;
  }
}
