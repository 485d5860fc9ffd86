// Finds the forks that their originals do not record, because release 1.2 or earlier made them. The search reads the
// histories of later workflows with the same input.
import { groupBy } from '../../core/base/group-by.js';
import { ignoreOutOfReach } from '../../core/formats/damaged-data.js';
import { FORMAT_BY_FEATURE } from '../../core/formats/journal-features.js';
import { formatOfEntry, readRunOrigin } from '../../core/formats/workflow-journal.js';
import type { WorkflowFilter, WorkflowKey, WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import { mapInGroups, type WorkflowSizes } from '../client/bulk-groups.js';
import type { WorkflowClient } from '../client/workflow-client.js';
import type { WorkflowHistory } from '../client/workflow-handle.js';
import { workflowKeyString } from '../events/workflow-ids.js';
import { shortHash } from '../values/run-values.js';

/** Beyond one history for each original. */
const MAX_EXTRA_HISTORIES = 100;
/** This search reads inputs and results, and any page may be the first with large ones. */
const MAX_WHOLE_PAGE_SIZE = 10;
const CHARS_PER_PAGE = 4_000_000;
/** Applies where the store can leave out large values. */
const SMALL_RECORDS_PER_PAGE = 100;
const MAX_SMALL_RECORD_BYTES = CHARS_PER_PAGE / SMALL_RECORDS_PER_PAGE;

type Original = Pick<WorkflowRecord, 'name' | 'id' | 'createdMs'>;
type Candidate = Original & Pick<WorkflowRecord, 'status'>;

type PageRange = Pick<WorkflowFilter, 'createdFromMs' | 'createdBeforeMs' | 'after' | 'limit'> & {
  readonly name: string;
};

interface RecordPage {
  readonly records: readonly WorkflowRecord[];
  readonly hasMore: boolean;
}

/** The reads that the search needs, across workflow names. */
export interface WorkflowReader extends WorkflowSizes {
  clientFor(name: string): WorkflowClient;
  search(range: PageRange & { readonly omitsValues: boolean }): Promise<RecordPage>;
  /** Returns undefined if the page has a large record, or the store cannot tell. */
  searchSmallRecords(range: PageRange, maxRecordBytes: number): Promise<RecordPage | undefined>;
}

export interface ForkSearch {
  /** One fork for each original that has any, by the original's key string. */
  readonly forks: Map<string, Pick<WorkflowRecord, 'id' | 'status'>>;
  /** False if the search has reached a limit. */
  readonly isComplete: boolean;
}

/** What the history of a run says about the release that wrote it. */
export interface ForkEra {
  readonly mayHaveUnrecordedFork: boolean;
  /** When a release that cannot run beside 1.2 was in use, or Infinity. */
  readonly recordsForksSinceMs: number;
}

export function forkEraOf({ record, journal: [first] }: WorkflowHistory): ForkEra {
  const isRecent = first !== undefined && formatOfEntry(first) >= FORMAT_BY_FEATURE.newRun;
  // A retry replaces the history of a run of any age.
  const mayHaveUnrecordedFork = !isRecent || record.retries !== undefined;
  return { mayHaveUnrecordedFork, recordsForksSinceMs: isRecent ? first.atMs : Infinity };
}

/**
 * @param maxRecords for each workflow name. With Infinity, the search is complete.
 * @param untilMs the latest start of an unrecorded fork
 */
export async function findForks(
  reader: WorkflowReader,
  workflows: readonly Original[],
  maxRecords: number,
  untilMs: number = Infinity,
): Promise<ForkSearch> {
  const forks: ForkSearch['forks'] = new Map();
  let isComplete = true;
  for (const [name, originals] of groupBy(workflows, (workflow) => workflow.name)) {
    const createdMsById = new Map(originals.map(({ id, createdMs }) => [id, createdMs]));
    const createdFromMs = originals.reduce((least, { createdMs }) => Math.min(least, createdMs), Infinity);
    if (createdFromMs > untilMs) continue;
    const inputHashes = await readInputHashes(reader, originals);
    const range = { name, createdFromMs, ...(untilMs < Infinity && { createdBeforeMs: untilMs + 1 }) };
    let recordsLeft = maxRecords;
    let historiesLeft = maxRecords === Infinity ? Infinity : originals.length + MAX_EXTRA_HISTORIES;
    const candidates: Candidate[] = [];
    for await (const record of recordsIn(reader, range)) {
      const { id, status, createdMs } = record;
      const isCandidate = mayBeActiveFork(record, createdMsById.has(id)) && inputHashes.has(inputHashOf(record));
      recordsLeft -= 1;
      if (isCandidate) historiesLeft -= 1;
      if (recordsLeft < 0 || historiesLeft < 0) {
        isComplete = false;
        break;
      }
      if (isCandidate) candidates.push({ name, id, status, createdMs });
    }
    await addForks(reader, candidates, createdMsById, forks);
  }
  return { forks, isComplete };
}

async function readInputHashes(reader: WorkflowReader, originals: readonly Original[]): Promise<Set<string>> {
  const read = async ({ name, id }: Original): Promise<string> =>
    inputHashOf(await reader.clientFor(name).describeOrOutline(name, id));
  return new Set((await Array.fromAsync(mapInGroups(reader, originals, read))).flat());
}

async function addForks(
  reader: WorkflowReader,
  candidates: readonly Candidate[],
  createdMsById: ReadonlyMap<string, number>,
  forks: ForkSearch['forks'],
): Promise<void> {
  const read = async (fork: Candidate) => ({ fork, id: await originalIdOf(reader, fork) });
  for await (const group of mapInGroups(reader, candidates, read)) {
    for (const { fork, id } of group) {
      // An older fork belongs to an earlier use of the id.
      if (id === undefined || fork.createdMs < (createdMsById.get(id) ?? Infinity)) continue;
      forks.set(workflowKeyString({ name: fork.name, id }), { id: fork.id, status: fork.status });
    }
  }
}

/** Reads large pages of small records. The range of a page that has a large record is read again, a few at a time. */
async function* recordsIn(
  reader: WorkflowReader,
  times: { readonly name: string; readonly createdFromMs: number; readonly createdBeforeMs?: number },
): AsyncGenerator<WorkflowRecord> {
  let after: WorkflowRecord | undefined;
  let wholePageSize = 1;
  let recordsToReadWhole = 0;
  for (let hasMore = true; hasMore;) {
    const range = { ...times, after };
    let page: RecordPage | undefined;
    if (recordsToReadWhole <= 0) {
      page = await reader.searchSmallRecords({ ...range, limit: SMALL_RECORDS_PER_PAGE }, MAX_SMALL_RECORD_BYTES);
      if (page === undefined) recordsToReadWhole = SMALL_RECORDS_PER_PAGE;
    }
    if (page === undefined) {
      page = await reader.search({ ...range, limit: wholePageSize, omitsValues: false });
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

async function originalIdOf(reader: WorkflowReader, { name, id }: WorkflowKey): Promise<string | undefined> {
  const history = await reader.clientFor(name).history(name, id).catch(ignoreOutOfReach);
  const origin = history && readRunOrigin(history.journal);
  return origin?.id === id ? undefined : origin?.id;
}
