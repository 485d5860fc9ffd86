// Sums up the facts about a run on which an operator's decision rests, so that a request can name what its operator saw.
import { ignoreDamagedOrUnreadable } from '../../core/formats/damaged-data.js';
import { hasEnded } from '../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import { startIdOf } from '../events/run-identity.js';
import { hasOpenPause } from '../pauses/pauses.js';
import { isBlockedForCrashes } from '../storage/runs/crash-counts.js';
import { decodeEventFor } from '../storage/events/inbox-item.js';
import { stuckCommandNumbersOf } from '../storage/runs/stuck-commands.js';
import { shortHash } from '../values/run-values.js';
import type { ClientHost } from './client-host.js';

/** A running workflow that has become blocked may still be stopped. One that was blocked may have been repaired. */
export function hasShownStatus({ status }: WorkflowRecord, shown: string): boolean {
  return status === shown || (status === 'blocked' && shown === 'running');
}

/**
 * The state changes with the status, a retry, a fork, a pause, a cancellation and any news of a stuck step. It does not
 * change with the progress of a running workflow, which could otherwise never be stopped.
 */
export async function readRunState(host: ClientHost, record: WorkflowRecord): Promise<string> {
  const { status, retries = 0 } = record;
  const reads = hasEnded(status) ? [listForkIds] : [isPaused, isCancelled, summarizeStuckSteps];
  // A run that crashes its workers alternates between running and blocked, which is no change to an operator.
  const facts: unknown[] = [startIdOf(record), retries, isBlockedForCrashes(record) ? 'running' : status];
  // A damaged run must still be stopped or deleted.
  for (const read of reads) facts.push(await read(host, record).catch(ignoreDamagedOrUnreadable));
  return shortHash(JSON.stringify(facts));
}

async function listForkIds({ records }: ClientHost, record: WorkflowRecord): Promise<readonly string[]> {
  const forks = await records.quiet.forkLinks.list(record);
  return forks.map(({ id }) => id);
}

async function isPaused({ records }: ClientHost, record: WorkflowRecord): Promise<boolean> {
  const events = await records.quiet.inboxes.readControls({ name: record.name, id: record.id });
  return hasOpenPause(events.map((event) => decodeEventFor(record, event)));
}

async function isCancelled({ records }: ClientHost, { name, id }: WorkflowRecord): Promise<boolean> {
  const excerpt = await records.quiet.runs.readCancellationInGroup({ name, id });
  return excerpt !== undefined && excerpt.cancelledMs > -Infinity;
}

/** Leaves out the entries of other branches, which may keep reading signals while the run is stuck. */
async function summarizeStuckSteps({ records }: ClientHost, record: WorkflowRecord): Promise<string> {
  if (record.status !== 'stuck') return '';
  const outline = await records.quiet.runs.readOutline({ name: record.name, id: record.id });
  if (outline === undefined) return '';
  const positions = stuckCommandNumbersOf(outline);
  const entries = outline.journal.filter(
    (entry) => entry.kind === 'resumed' || ('at' in entry && positions.has(entry.at)),
  );
  return JSON.stringify([record.run, [...positions], entries.length]);
}
