// Chooses and reads the runs of one version that a rehearsal examines closely: some that wait at each point of the
// code, and some that have completed along each path.
import { groupBy } from '../../../../core/base/group-by.js';
import { isCommandEntry, readRunOrigin, type JournalEntry } from '../../../../core/formats/workflow-journal.js';
import { isUnreadableData } from '../../../../core/formats/workflow-codec.js';
import { toError } from '../../../../core/base/errors.js';
import type {
  WorkflowKey,
  WorkflowRecord,
  WorkflowSnapshot,
  WorkflowVersion,
} from '../../../../ports/workflow/workflow-store.js';
import { isHistoryTooLarge } from '../../../../workflow/storage/runs/history-limits.js';
import type { StoredWorkflows } from '../base/stored-workflows.js';

const MAX_POSITIONS = 20;
/** Half are the oldest runs at the position, and half the newest. */
const RUNS_PER_POSITION = 10;
const PAGE_SIZE = 500;
/** A newer version may have completed most of the latest runs. */
const MAX_COMPLETED_LISTED = 5_000;
const MAX_COMPLETED_READ = 300;
const MAX_COMPLETED_REPLAYED = 100;
const MAX_JOURNAL_BYTES = 1_024 * 1_024;
const MAX_ENTRIES_READ = 50_000;
const CONCURRENT_READS = 20;

/** The ids of some unfinished runs, by what they wait for. */
export type WaitingIds = Record<string, string[]>;

export interface RunSample {
  readonly waiting: readonly WorkflowSnapshot[];
  /** The one that started last comes first. */
  readonly completed: readonly WorkflowSnapshot[];
}

/** The runs must be added oldest first. */
export function addWaitingId(idsByPosition: WaitingIds, { id, waits }: WorkflowRecord): void {
  const position = `at ${waits[0]?.command} ${withoutNumbers(waits[0]?.name ?? '')}`;
  if (!(position in idsByPosition) && Object.keys(idsByPosition).length >= MAX_POSITIONS) return;
  const ids = (idsByPosition[position] ??= []);
  ids.push(id);
  if (ids.length > RUNS_PER_POSITION) ids.splice(RUNS_PER_POSITION / 2, 1);
}

/** @throws store errors */
export async function readRunSample(
  { name, version }: WorkflowVersion,
  waitingIds: WaitingIds,
  stored: StoredWorkflows,
): Promise<RunSample> {
  const keys = takeInTurns(Object.values(waitingIds)).map((id) => ({ name, id }));
  const waiting = (await readRuns(keys, stored)).filter(
    ({ record }) => record.endedMs === undefined && record.version === version,
  );
  // A retry or fork took part of its path from another run.
  const read = (await readRuns(await listCompleted({ name, version }, stored), stored)).filter(
    ({ record, journal }) => record.status === 'completed' && readRunOrigin(journal) === undefined,
  );
  const byPath = groupBy(read, ({ journal }) => pathOf(journal));
  const chosen = new Set(takeInTurns([...byPath.values()]).slice(0, MAX_COMPLETED_REPLAYED));
  return { waiting, completed: read.filter((run) => chosen.has(run)) };
}

/** Runs have the same path if they had the same commands with the same kinds of result, however often. */
export function pathOf(journal: readonly JournalEntry[]): string {
  const commands = journal.filter(isCommandEntry);
  const results = journal.flatMap((entry) => {
    if (entry.kind !== 'completed' && entry.kind !== 'failed') return [];
    const result = entry.kind === 'completed' && entry.timedOut === true ? 'timed out' : entry.kind;
    return `${withoutNumbers(commands[entry.at]?.name ?? '')} ${result}`;
  });
  return [...new Set(results)].sort().join();
}

/** Returns the latest records, and some that are spread over the earlier ones. */
async function listCompleted({ name, version }: WorkflowVersion, stored: StoredWorkflows): Promise<WorkflowKey[]> {
  const records: WorkflowRecord[] = [];
  let after: WorkflowRecord | undefined;
  for (let listed = 0; listed < MAX_COMPLETED_LISTED && records.length < 2 * PAGE_SIZE; listed += PAGE_SIZE) {
    const filter = { name, status: 'completed', order: 'newest', after, limit: PAGE_SIZE } as const;
    const page = await stored.records.runs.listOutlines(filter);
    records.push(...page.filter((each) => each.version === version));
    after = page[PAGE_SIZE - 1];
    if (after === undefined) break;
  }
  records.sort((a, b) => b.createdMs - a.createdMs);
  const half = MAX_COMPLETED_READ / 2;
  const stride = Math.ceil((records.length - half) / half);
  return records.filter((_, index) => index < half || index % stride === 0);
}

/** Leaves out the runs that are gone, unreadable or very long. */
export async function readRuns(keys: readonly WorkflowKey[], stored: StoredWorkflows): Promise<WorkflowSnapshot[]> {
  const read = (key: WorkflowKey): Promise<WorkflowSnapshot | undefined> =>
    stored.records.runs.read(key, { maxJournalBytes: MAX_JOURNAL_BYTES }).catch((error: unknown) => {
      if (isUnreadableData(error) || isHistoryTooLarge(toError(error))) return undefined;
      throw error;
    });
  const runs: WorkflowSnapshot[] = [];
  for (let from = 0, entries = 0; from < keys.length && entries < MAX_ENTRIES_READ; from += CONCURRENT_READS) {
    for (const run of await Promise.all(keys.slice(from, from + CONCURRENT_READS).map(read))) {
      if (run === undefined || run.omittedJournalBytes !== undefined) continue;
      runs.push(run);
      entries += run.journal.length;
    }
  }
  return runs;
}

/** Returns the first item of each list, then the second of each, and so on. */
function takeInTurns<T>(lists: readonly (readonly T[])[]): T[] {
  const ranked = lists.flatMap((list) => list.map((item, rank) => ({ item, rank })));
  return ranked.sort((a, b) => a.rank - b.rank).map(({ item }) => item);
}

function withoutNumbers(name: string): string {
  return name.replaceAll(/\d+/g, '#');
}
