// Records that a person has done the work of a stuck compensation. The call takes the run's lease, and appends an
// ordinary result, after which a worker of any release continues. An event would not be safe: an older worker would leave
// it unread, and run the compensation at the next resume.
import { describeValue } from '../../core/base/errors.js';
import { OptionChecker, seconds } from '../../core/base/options.js';
import { hasEnded, isCommandEntry, type JournalEntry } from '../../core/records/workflow-journal.js';
import type { AcquiredWorkflow, WorkflowChange, WorkflowKey, WorkflowSnapshot } from '../../ports/workflow-store.js';
import { wrongStateError } from '../define/workflow-errors.js';
import { isParkedByPause } from '../pauses/pauses.js';
import {
  stepNumberOf,
  stuckCompensationsOf,
  stuckErrorsOf,
  type StuckCompensation,
} from '../records/stuck-commands.js';
import type { ClientHost } from './client-host.js';
import { readWorkflow } from './rerun.js';

/** If the caller crashes, a worker takes the run over after this time. */
const LEASE_MS = seconds(10);

type Run = Pick<WorkflowSnapshot, 'record' | 'journal'>;

/**
 * @param seed identifies the run that the caller has seen
 * @throws WorkflowError WORKFLOW_NOT_FOUND or ILLEGAL_STATE
 */
export async function markCompensationDone(
  host: ClientHost,
  key: WorkflowKey,
  step: string | number,
  seed?: string,
): Promise<void> {
  checkStepArgument(step);
  // This check takes no lease, so a mistaken call disturbs no worker.
  const seen = await readWorkflow(host, key);
  if (seen.record.seed !== (seed ?? seen.record.seed)) throw runChangedError(key);
  requireStuckCompensation(seen, step);

  const lease = { owner: `client-${host.newSeed()}`, nowMs: host.clock.now(), leaseMs: LEASE_MS };
  const leased = await host.records.quiet.leases.acquire(key, lease);
  if (leased === undefined) throw wrongStateError(key, 'is being changed by another process; review it and try again');
  let compensation: StuckCompensation;
  try {
    if (leased.record.seed !== seen.record.seed) throw runChangedError(key);
    compensation = requireStuckCompensation(leased, step);
  } catch (error) {
    const { status, waits, error: reason } = leased.record;
    await writeAndRelease(host, leased, [], { status, waits, error: reason });
    throw error;
  }
  const atMs = Math.max(host.clock.now(), leased.journal.at(-1)?.atMs ?? 0);
  const entry = { kind: 'completed', at: compensation.at, atMs, isUnseen: true, isDoneByHand: true } as const;
  await writeAndRelease(host, leased, [entry], stateWithout(leased, compensation));
}

export function runChangedError(key: WorkflowKey): Error {
  return wrongStateError(key, 'has been retried or replaced since; review it and try again');
}

function checkStepArgument(step: unknown): void {
  const check = new OptionChecker('markDone');
  if (typeof step !== 'string' && !Number.isInteger(step)) {
    check.problem(`"step" must be the name or number of a step, got ${describeValue(step)}`);
  }
  check.throwIfAny();
}

/** @throws WorkflowError ILLEGAL_STATE, which says why the step has no compensation to mark */
export function requireStuckCompensation({ record, journal }: Run, step: string | number): StuckCompensation {
  const { status } = record;
  const reject = (problem: string): Error => wrongStateError({ name: record.name, id: record.id }, problem);
  const subject = typeof step === 'number' ? `step ${step}` : JSON.stringify(step);
  const named = journal
    .filter(isCommandEntry)
    .filter((command) => (typeof step === 'number' ? stepNumberOf(command) : command.name) === step);
  const stuck = status === 'stuck' ? stuckCompensationsOf(journal) : [];
  const choices = stuck.map(({ stepName, stepNumber }) => `${JSON.stringify(stepName)} (step ${stepNumber})`);
  const hint = choices.length === 0 ? '' : `; it is stuck at the compensation of ${choices.join(', ')}`;

  // A repeated call would mark the next step of that name.
  const isShared = named.filter(({ command }) => command === 'step' || command === 'child').length > 1;
  if (isShared && stuck.length > 0) throw reject(`has several steps named ${subject}, so pass a number${hint}`);
  const found = stuck.find(({ at }) => named.some((command) => command.at === at));
  if (found !== undefined) return found;

  const marked = new Set(journal.flatMap((entry) => ('isDoneByHand' in entry ? entry.at : [])));
  if (!isShared && named.some(({ at }) => marked.has(at))) {
    throw reject(`already has the compensation of ${subject} marked as done`);
  }
  if (hasEnded(status)) throw reject(`has already ended (${status})`);
  if (status !== 'stuck') throw reject(`is ${status}; only a stuck compensation can be marked as done`);
  const errors = stuckErrorsOf(journal);
  if (named.some(({ at }) => errors.has(at))) {
    throw reject(`is held at ${subject}, which is no compensation; fix the cause and resume the workflow`);
  }
  throw reject(`has no stuck compensation of ${subject}${hint}`);
}

/** Holds until a worker runs the code, which a pause delays. */
function stateWithout({ record, journal }: Run, done: StuckCompensation): WorkflowChange {
  const other = stuckCompensationsOf(journal).find(({ at }) => at !== done.at);
  const index = record.waits.findIndex(({ command, name }) => command === 'compensate' && name === done.stepName);
  return {
    status: other === undefined ? 'running' : 'stuck',
    waits: record.waits.filter((_, each) => each !== index),
    // The error of a paused run says when the pause began.
    error: isParkedByPause(record) ? record.error : other?.error,
  };
}

async function writeAndRelease(
  host: ClientHost,
  { record, inbox, epoch, writeVersion }: AcquiredWorkflow,
  entries: readonly JournalEntry[],
  change: WorkflowChange,
): Promise<void> {
  const key = { name: record.name, id: record.id };
  const { leases, inboxes } = host.records.quiet;
  const write = (expectedVersion: number, added: readonly JournalEntry[], seen: number) => {
    const nowMs = host.clock.now();
    const release = { seen, wakeMs: nowMs };
    return leases.write(key, {
      epoch,
      expectedVersion,
      nowMs,
      entries: added,
      consumed: [],
      outgoing: [],
      change,
      release,
    });
  };
  let answer = await write(writeVersion, entries, inbox.at(-1)?.seq ?? 0);
  try {
    // The store keeps the lease if an event has arrived meanwhile.
    while (!answer.released) {
      const events = await inboxes.read(key);
      answer = await write(answer.writeVersion, [], events.at(-1)?.seq ?? 0);
    }
  } catch (error) {
    // The entries are stored, so the call has not failed.
    host.logger.warn('a workflow waits until the lease of markDone() expires', {
      workflow: key.name,
      id: key.id,
      error,
    });
  }
  host.dispatch(key, false);
}
