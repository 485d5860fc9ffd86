// Lists workflows. The planner assumes that an attribute's matches are spread evenly over time, and would read every
// newer workflow to find an old batch. A search therefore tries the attribute's index and the order of creation in turn,
// with a growing budget, and costs a small multiple of the better one.
import { toStorableText } from '../../../core/formats/stored-text.js';
import { WORKFLOW_STATUSES } from '../../../core/formats/workflow-journal.js';
import type { HintedWorkflowFilter } from '../../../ports/workflow/omitted-values.js';
import type { WorkflowFilter } from '../../../ports/workflow/workflow-store.js';
import type { PostgresRow } from '../database/postgres-client.js';
import { quoteIdentifier } from '../database/postgres-migrations.js';
import {
  RECORD_COLUMNS,
  RECORD_COLUMNS_WITHOUT_VALUES,
  smallRecordColumnsSql,
  toAttributeIndexKey,
} from './workflow-rows.js';
import { StatementParameters, type Statement } from './workflow-statements.js';

const FIRST_BUDGET = 250;
const BUDGET_GROWTH = 4;

export async function searchWorkflows(
  schema: string,
  filter: HintedWorkflowFilter,
  query: (statement: Statement) => Promise<readonly PostgresRow[]>,
): Promise<readonly PostgresRow[]> {
  const table = `${quoteIdentifier(schema)}.workflow`;
  const columns = columnsFor(filter);
  const run = (build: (put: StatementParameters['put']) => string): Promise<readonly PostgresRow[]> => {
    const { boundValues: values, put } = new StatementParameters();
    return query({ text: build(put), values });
  };
  /** Returns the first page of the candidates that have all of `checked`. */
  const pageOf = (candidates: Parameters<typeof run>[0], checked: readonly string[]): ReturnType<typeof run> =>
    run((put) => {
      const checks = checked.map(
        (each) =>
          `EXISTS (SELECT FROM ${table}_attribute WHERE attribute = ${put(each, 'text')} AND workflow = found.number OFFSET 0)`,
      );
      return `SELECT ${columns} FROM (${candidates(put)}) found WHERE ${['true', ...checks].join(' AND ')}
        ${orderSql(filter)} LIMIT ${put(filter.limit, 'bigint')}`;
    });
  const attributes = Object.entries(filter.attributes ?? {}).map((pair) => toAttributeIndexKey(...pair));
  if (attributes.length === 0) return pageOf((put) => firstCreatedSql(table, filter, put), []);

  for (let budget = Math.max(FIRST_BUDGET, filter.limit); ; budget *= BUDGET_GROWTH) {
    const maxMatches = budget * BUDGET_GROWTH;
    const [rarest = {}] = await run(
      (
        put,
      ) => `SELECT wanted, (SELECT count(*) FROM (${matchesSql(table, 'wanted', put(maxMatches, 'bigint'))}) matches) AS count
        FROM unnest(${put(attributes, 'text[]')}) wanted ORDER BY count LIMIT 1`,
    );
    if (Number(rarest['count']) < maxMatches) {
      const rare = String(rarest['wanted']);
      return pageOf(
        (put) => withAttributeSql(table, rare, filter, put),
        attributes.filter((each) => each !== rare),
      );
    }
    const range = { ...filter, limit: budget };
    const page = await pageOf((put) => firstCreatedSql(table, range, put), attributes);
    if (page.length === filter.limit) return page;
    const [seen = {}] = await run(
      (put) => `SELECT count(*) AS count FROM (${firstCreatedSql(table, range, put)}) seen`,
    );
    // Half the budget leaves room for workflows that left the range between the two statements.
    if (Number(seen['count']) < budget / 2) return page;
  }
}

function orderSql({ order }: WorkflowFilter): string {
  return order === 'newest' ? 'ORDER BY created_ms DESC, name DESC, id DESC' : 'ORDER BY created_ms, name, id';
}

/** Only the primary key has this order, and the planner cannot see the limit. */
function matchesSql(table: string, attribute: string, limit: string): string {
  return `SELECT workflow FROM ${table}_attribute WHERE attribute = ANY (ARRAY[${attribute}])
    ORDER BY attribute, workflow LIMIT (SELECT ${limit})`;
}

/** OFFSET 0 keeps the other conditions from choosing the index. */
function withAttributeSql(
  table: string,
  attribute: string,
  filter: WorkflowFilter,
  put: StatementParameters['put'],
): string {
  const conditions = createdRangeConditions(filter, put);
  if (filter.name !== undefined) conditions.push(`name = ${put(toStorableText(filter.name), 'text')}`);
  if (filter.status !== undefined) conditions.push(`status = ${put(filter.status, 'text')}`);
  return `SELECT * FROM (SELECT * FROM ${table}
      WHERE number = ANY (ARRAY(${matchesSql(table, put(attribute, 'text'), 'NULL::bigint')})) OFFSET 0) matches
    WHERE ${['true', ...conditions].join(' AND ')}`;
}

/**
 * Ignores the filter's attributes. Statistics would only mislead the planner, so it gets an order that just one index
 * has, and a limit that it cannot see.
 */
function firstCreatedSql(table: string, filter: WorkflowFilter, put: StatementParameters['put']): string {
  const { name, status } = filter;
  const direction = filter.order === 'newest' ? 'DESC' : 'ASC';
  const bounds = createdRangeConditions(filter, put);
  const count = put(filter.limit, 'bigint');
  const leading = name === undefined ? status && 'status' : 'name';
  const order = `${leading ? `${leading} ${direction}, ` : ''}created_ms ${direction}`;
  // With plain equality, the planner would drop the leading column from the order.
  const equals = (column: string, value: string | undefined): string => {
    if (value === undefined) return 'true';
    const given = put(toStorableText(value), 'text');
    return column === leading ? `${column} = ANY (ARRAY[${given}])` : `${column} = ${given}`;
  };
  // One index serves a name with or without a status, because every further index slows down writes.
  const ranges = (name !== undefined && status === undefined ? WORKFLOW_STATUSES : [status]).map(
    (each) => `(SELECT * FROM ${table} WHERE ${[equals('name', name), equals('status', each), ...bounds].join(' AND ')}
      ORDER BY ${order} FETCH FIRST (SELECT ${count}) ROWS WITH TIES)`,
  );
  return `SELECT * FROM (${ranges.join(' UNION ALL ')}) ranges ${orderSql(filter)} LIMIT ${count}`;
}

function createdRangeConditions(
  { createdFromMs, createdBeforeMs, after, order }: WorkflowFilter,
  put: StatementParameters['put'],
): string[] {
  const bounds: string[] = [];
  if (createdFromMs !== undefined) bounds.push(`created_ms >= ${put(createdFromMs, 'double precision')}`);
  if (createdBeforeMs !== undefined) bounds.push(`created_ms < ${put(createdBeforeMs, 'double precision')}`);
  if (after === undefined) return bounds;
  const beyond = order === 'newest' ? '<' : '>';
  const time = put(after.createdMs, 'double precision');
  const key = [after.name, after.id].map((text) => put(toStorableText(text), 'text')).join(', ');
  return [...bounds, `created_ms ${beyond}= ${time}`, `(created_ms <> ${time} OR (name, id) ${beyond} (${key}))`];
}

function columnsFor({ omitsValues, maxWholeRecordBytes }: HintedWorkflowFilter): string {
  if (omitsValues !== true) return RECORD_COLUMNS;
  return maxWholeRecordBytes === undefined ? RECORD_COLUMNS_WITHOUT_VALUES : smallRecordColumnsSql(maxWholeRecordBytes);
}
