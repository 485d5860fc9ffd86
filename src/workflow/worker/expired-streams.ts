// Deletes the chunks of an unfinished workflow's earlier runs. A run's chunks go together, once the last of them has
// expired. The newest batch of a workflow stays, because it holds the position of the readers that have caught up.
import { WORKFLOW_STATUSES, hasEnded } from '../../core/formats/workflow-journal.js';
import type { StoredStreamBatch, WorkflowKey, WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import { startIdOf } from '../events/run-identity.js';
import type { Streams } from '../storage/runs/streams.js';
import type { RetentionPass } from './retention.js';

/** A large backlog takes several statements, which stay within the store's timeouts. */
const RUNS_PER_DELETION = 100;
const UNFINISHED_STATUSES = WORKFLOW_STATUSES.filter((status) => !hasEnded(status));

export async function deleteExpiredStreams(name: string, streams: Streams, pass: RetentionPass): Promise<void> {
  for (const status of UNFINISHED_STATUSES) {
    for await (const page of pass.runs.pagesWithoutValues({ name, status, createdBeforeMs: pass.endedBeforeMs })) {
      for (const record of page) {
        if (firstNeededRun(record) > (record.runOffset ?? 0) + 1) await deleteExpiredRuns(record, streams, pass);
      }
    }
  }
}

/** A retry copies the chunks of its kept steps from the runs that it has replaced. */
function firstNeededRun({ run, retries = 0, runStartedMs, retriedMs }: WorkflowRecord): number {
  return runStartedMs === retriedMs ? run - retries : run;
}

async function deleteExpiredRuns(record: WorkflowRecord, streams: Streams, pass: RetentionPass): Promise<void> {
  const key = { name: record.name, id: record.id };
  let expiredCount = 0;
  let keptSeq: number | undefined;
  for await (const seq of expiredBoundaries(record, readBatches(key, streams, pass), pass.endedBeforeMs)) {
    keptSeq = seq;
    expiredCount += 1;
    if (expiredCount % RUNS_PER_DELETION === 0) await streams.deleteBefore(key, seq);
  }
  if (keptSeq !== undefined) await streams.deleteBefore(key, keptSeq);
}

/** Yields the position after each expired run, or that of its last batch if no other follows. */
async function* expiredBoundaries(
  record: WorkflowRecord,
  batches: AsyncIterable<StoredStreamBatch>,
  expiredBeforeMs: number,
): AsyncGenerator<number> {
  // A batch without a time is older than the current run, and goes at the latest with the batches after it.
  const hasExpired = ({ atMs = record.runStartedMs }: StoredStreamBatch): boolean => atMs < expiredBeforeMs;
  let previous: StoredStreamBatch | undefined;
  let count = 0;
  for await (const batch of batches) {
    // A new workflow may have taken the id since it was listed.
    if (batch.start !== startIdOf(record)) return;
    if (previous !== undefined && previous.run !== batch.run && hasExpired(previous)) yield batch.seq;
    if (batch.run >= firstNeededRun(record) || (batch.atMs !== undefined && !hasExpired(batch))) return;
    previous = batch;
    count += 1;
  }
  if (previous !== undefined && count > 1 && hasExpired(previous)) yield previous.seq;
}

async function* readBatches(
  key: WorkflowKey,
  streams: Streams,
  pass: RetentionPass,
): AsyncGenerator<StoredStreamBatch> {
  for (let fromSeq = 0; ;) {
    const { batches, isFull } = await streams.readPage(key, fromSeq);
    yield* batches;
    if (!isFull) return;
    fromSeq = (batches.at(-1)?.seq ?? 0) + 1;
    await pass.yieldToEventLoop();
  }
}
