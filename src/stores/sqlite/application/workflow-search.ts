// SQL that lists workflows. Queries block the event loop, so each one names its index and reads a bounded range of it.
import { toStorableText } from '../../../core/formats/stored-text.js';
import type { HintedWorkflowFilter } from '../../../ports/workflow/omitted-values.js';
import type { WorkflowFilter } from '../../../ports/workflow/workflow-store.js';
import type { SqliteRow, SqliteStatement, SqliteValue } from '../database/sqlite-driver.js';

/** The most workflows that one query checks for attributes. */
const MAX_WORKFLOWS_SCANNED_PER_QUERY = 1_000;
/** The most matches that one query sorts, once a search has scanned as many workflows without filling its page. */
const MAX_MATCHES_SORTED = 20_000;
const WORKFLOWS_WITH_ATTRIBUTE_SQL = 'SELECT workflow FROM pulsework_workflow_attribute WHERE key = ? AND value = ?';
const COLUMNS_BESIDE_STATE =
  'number, created_ms, wake_ms, epoch, owner, until_ms, write_version, last_epoch, was_released';
const STATE_WITHOUT_VALUES_SQL = `json_remove(state, '$.input', '$.result', '$.acceptedInput')`;

type Condition = readonly [sql: string, ...values: SqliteValue[]];
type ListCursor = NonNullable<WorkflowFilter['after']>;

export interface SearchPage<Row> {
  readonly rows: readonly Row[];
  /** Where the search continues. Undefined if it is complete. */
  readonly nextCursor?: ListCursor | undefined;
}

/** @param round counts the calls for one search, from 1 */
export function searchWorkflowPage(
  sql: (text: string) => SqliteStatement,
  filter: HintedWorkflowFilter,
  round: number,
): SearchPage<SqliteRow> {
  const [direction, upTo] = filter.order === 'newest' ? ['DESC', '>='] : ['ASC', '<='];
  const select = (index: string, where: readonly Condition[], limit = filter.limit, offset = 0): readonly SqliteRow[] =>
    sql(
      `SELECT ${columnsFor(filter)} FROM pulsework_workflow WHERE number IN (
         SELECT number FROM pulsework_workflow ${index} WHERE ${['1', ...where.map(([text]) => text)].join(' AND ')}
         ORDER BY created_ms ${direction}, name ${direction}, id ${direction} LIMIT ? OFFSET ?)
       ORDER BY +created_ms ${direction}, name ${direction}, id ${direction}`,
    ).all(...where.flatMap(([, ...values]) => values), limit, offset);
  const index = `INDEXED BY pulsework_workflow_${indexNameSuffixFor(filter)}`;
  const attributes = Object.entries(filter.attributes ?? {}).map((pair) => pair.map(toStorableText));
  if (attributes.length === 0) return { rows: select(index, indexRangeConditions(filter)) };

  const checks = attributes.map((pair): Condition => [
    `EXISTS (${WORKFLOWS_WITH_ATTRIBUTE_SQL} AND workflow = number)`,
    ...pair,
  ]);
  const maxMatches = Math.min(MAX_MATCHES_SORTED, round * MAX_WORKFLOWS_SCANNED_PER_QUERY);
  const rare = attributes.find(
    (pair) => sql(`${WORKFLOWS_WITH_ATTRIBUTE_SQL} LIMIT 1 OFFSET ?`).get(...pair, maxMatches) === undefined,
  );
  if (rare !== undefined) {
    return {
      rows: select('NOT INDEXED', [
        [`number IN (${WORKFLOWS_WITH_ATTRIBUTE_SQL})`, ...rare],
        ...indexRangeConditions(filter),
        ...checks,
      ]),
    };
  }

  const [last] = select(index, indexRangeConditions(filter), 1, MAX_WORKFLOWS_SCANNED_PER_QUERY - 1);
  // The time comes from the sorted column, so that the search advances even if a 1.0.0 worker left it out of date.
  const end = last && { ...(JSON.parse(String(last['state'])) as ListCursor), createdMs: Number(last['created_ms']) };
  const rows = select(index, [
    ...indexRangeConditions(filter, end),
    ...(end ? [cursorCondition(upTo, end)] : []),
    ...checks,
  ]);
  return { rows, nextCursor: rows.length < filter.limit ? end : undefined };
}

function indexNameSuffixFor({ name, status }: WorkflowFilter): string {
  if (name === undefined) return status === undefined ? 'created' : 'status';
  return status === undefined ? 'name' : 'status_name';
}

/** SQLite seeks by only one bound on each side, so the time limits are merged and the others are hidden with `+`. */
function indexRangeConditions(filter: WorkflowFilter, end?: ListCursor): Condition[] {
  const { name, status, createdFromMs, createdBeforeMs, after, order } = filter;
  const [oldest, newest] = order === 'newest' ? [end, after] : [after, end];
  const fromMs = Math.max(createdFromMs ?? -Infinity, oldest?.createdMs ?? -Infinity);
  const toMs = Math.min(createdBeforeMs ?? Infinity, newest?.createdMs ?? Infinity);
  const conditions: (Condition | false)[] = [
    name !== undefined && ['name = ?', toStorableText(name)],
    status !== undefined && ['status = ?', status],
    fromMs > -Infinity && ['created_ms >= ?', fromMs],
    toMs < Infinity && [toMs === createdBeforeMs ? 'created_ms < ?' : 'created_ms <= ?', toMs],
    after !== undefined && cursorCondition(order === 'newest' ? '<' : '>', after),
  ];
  return conditions.filter((condition) => condition !== false);
}

function cursorCondition(operator: string, { createdMs, name, id }: ListCursor): Condition {
  return [`(+created_ms, name, id) ${operator} (?, ?, ?)`, createdMs, toStorableText(name), toStorableText(id)];
}

/** `json_valid` is false for deeply nested JSON that JavaScript can parse. Such a record stays whole. */
function columnsFor({ omitsValues, maxWholeRecordBytes }: HintedWorkflowFilter): string {
  if (omitsValues !== true) return '*';
  if (maxWholeRecordBytes === undefined) {
    return `${COLUMNS_BESIDE_STATE}, iif(json_valid(state), ${STATE_WITHOUT_VALUES_SQL}, state) AS state`;
  }
  const isLarge = `length(state) > ${maxWholeRecordBytes} AND json_valid(state)`;
  const marked = `json_set(${STATE_WITHOUT_VALUES_SQL}, '$.hasOmittedValues', json('true'))`;
  return `${COLUMNS_BESIDE_STATE}, iif(${isLarge}, ${marked}, state) AS state`;
}
