// Finds the forks that their originals do not record, because release 1.2 or earlier made them. The search reads the
// histories of later workflows with the same input.
import { ignoreOutOfReach } from '../../core/records/damaged-data.js';
import { readRunOrigin } from '../../core/records/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord } from '../../ports/workflow-store.js';
import { workflowKeyString } from '../../workflow/events/workflow-ids.js';
import { shortHash } from '../../workflow/values/run-values.js';
import type { WorkflowOperations, WorkflowPage } from './workflow-operations.js';

/** Beyond one history for each original. */
const MAX_EXTRA_HISTORIES = 100;
/** This search reads inputs and results, and any page may be the first with large ones. */
const MAX_WHOLE_PAGE_SIZE = 10;
const CHARS_PER_PAGE = 4_000_000;
/** Applies where the store can leave out large values. */
const SMALL_RECORDS_PER_PAGE = 100;
const MAX_SMALL_RECORD_BYTES = CHARS_PER_PAGE / SMALL_RECORDS_PER_PAGE;

export interface ForkSearch {
  /** One fork for each original that has any, by the original's key string. */
  readonly forks: Map<string, Pick<WorkflowRecord, 'id' | 'status'>>;
  /** False if the search has reached a limit. */
  readonly isComplete: boolean;
}

/** @param maxRecords for each workflow name */
export async function findForks(
  operations: WorkflowOperations,
  workflows: readonly Pick<WorkflowRecord, 'name' | 'id' | 'createdMs'>[],
  maxRecords: number,
): Promise<ForkSearch> {
  const forks: ForkSearch['forks'] = new Map();
  let isComplete = true;
  for (const name of new Set(workflows.map((workflow) => workflow.name))) {
    const createdMsById = new Map(
      workflows.filter((each) => each.name === name).map((each) => [each.id, each.createdMs]),
    );
    const inputHashes = new Set<string>();
    for (const id of createdMsById.keys()) {
      inputHashes.add(inputHashOf(await operations.clientFor(name).describeOrOutline(name, id)));
    }
    let recordsLeft = maxRecords;
    let historiesLeft = createdMsById.size + MAX_EXTRA_HISTORIES;
    for await (const record of recordsSince(operations, name, Math.min(...createdMsById.values()))) {
      const isCandidate = mayBeActiveFork(record, createdMsById.has(record.id)) && inputHashes.has(inputHashOf(record));
      recordsLeft -= 1;
      if (isCandidate) historiesLeft -= 1;
      if (recordsLeft < 0 || historiesLeft < 0) {
        isComplete = false;
        break;
      }
      const id = isCandidate ? await originalIdOf(operations, record) : undefined;
      // An older fork belongs to an earlier use of the id.
      if (id !== undefined && record.createdMs >= (createdMsById.get(id) ?? Infinity)) {
        forks.set(workflowKeyString({ name, id }), { id: record.id, status: record.status });
      }
    }
  }
  return { forks, isComplete };
}

/** Reads large pages of small records. The range of a page that has a large record is read again, a few at a time. */
async function* recordsSince(
  operations: WorkflowOperations,
  name: string,
  createdFromMs: number,
): AsyncGenerator<WorkflowRecord> {
  let after: WorkflowRecord | undefined;
  let wholePageSize = 1;
  let recordsToReadWhole = 0;
  for (let hasMore = true; hasMore;) {
    const range = { name, createdFromMs, after };
    let page: WorkflowPage | undefined;
    if (recordsToReadWhole <= 0) {
      page = await operations.searchSmallRecords({ ...range, limit: SMALL_RECORDS_PER_PAGE }, MAX_SMALL_RECORD_BYTES);
      if (page === undefined) recordsToReadWhole = SMALL_RECORDS_PER_PAGE;
    }
    if (page === undefined) {
      page = await operations.search({ ...range, limit: wholePageSize, omitsValues: false });
      recordsToReadWhole -= page.records.length;
      wholePageSize = wholePageSizeAfter(page.records);
    }
    yield* page.records;
    after = page.records.at(-1);
    hasMore = page.hasMore;
  }
}

function wholePageSizeAfter(records: readonly WorkflowRecord[]): number {
  const largest = Math.max(1, ...records.map(({ input, result }) => JSON.stringify([input, result]).length));
  return Math.min(MAX_WHOLE_PAGE_SIZE, Math.ceil(CHARS_PER_PAGE / largest));
}

/** A failed or cancelled fork has undone its work, and counts only if it is retried together with its original. */
function mayBeActiveFork({ parent, status }: WorkflowRecord, isRetried: boolean): boolean {
  return parent === undefined && (isRetried || (status !== 'failed' && status !== 'cancelled'));
}

function inputHashOf(record: WorkflowRecord | undefined): string {
  return shortHash(JSON.stringify([record?.input]));
}

async function originalIdOf(operations: WorkflowOperations, { name, id }: WorkflowKey): Promise<string | undefined> {
  const history = await operations.clientFor(name).history(name, id).catch(ignoreOutOfReach);
  const origin = history && readRunOrigin(history.journal);
  return origin?.id === id ? undefined : origin?.id;
}
