// Sends the messages, requests and child starts whose rejection has blocked a run, once their values are acceptable.
import { isHistoryMismatchText } from '../../../core/base/released-texts.js';
import { withCorrections } from '../../../core/formats/corrected-values.js';
import { createMarker, type JournalEntry } from '../../../core/formats/workflow-journal.js';
import type { OutgoingRow } from '../../../ports/workflow/workflow-store.js';
import { validateStoredValue } from '../../define/runnable-workflow.js';
import { replayDivergedError } from '../../define/workflow-errors.js';
import { describeLimitViolation } from '../../events/event-limits.js';
import type { Command } from '../../execution/command.js';
import { isChild, type ChildCommand } from '../../execution/commands/child.js';
import { PublishCommand } from '../../execution/commands/publish.js';
import { isStep } from '../../execution/commands/step.js';
import { Execution, type ExecutionDependencies } from '../../execution/execution.js';
import { shortHash } from '../../values/run-values.js';
import { buildChildStart, buildOutboxRow, type MessageDependencies } from '../commands/command-messages.js';
import { buildRemoteStepAttempt } from '../commands/remote-steps.js';
import type { LeasedWorkflow } from '../leased/leased-workflow.js';

export type CorrectionDependencies = ExecutionDependencies & MessageDependencies;

const REJECTION_STAYS =
  'a corrected value cannot be sent, because the run has recorded work that followed its rejection, such as a catch or finally block; keep that work, catch the error after it, and send the value in a new call';

interface Correction {
  readonly at: number;
  readonly marker: JournalEntry;
  /** The message of a publish. */
  readonly row?: OutgoingRow | undefined;
}

/** Adds the corrections to the pending write. @returns the execution that has replayed them, or else `blocked` */
export async function sendCorrectedValues(
  leased: LeasedWorkflow,
  blocked: Execution,
  journal: readonly JournalEntry[],
  deps: CorrectionDependencies,
): Promise<Execution> {
  let execution = blocked;
  let corrections: readonly Correction[] = [];
  const amended = (): readonly JournalEntry[] => [...journal, ...corrections.map(({ marker }) => marker)];
  while (execution.mistakes.rejectedCommands.length > 0) {
    const found = await findCorrections(leased, execution, amended(), deps);
    if (found.length === 0) break;
    corrections = corrections.concat(found);
    execution = new Execution(blocked.workflow, blocked.record, deps);
    await execution.replay(amended());
  }
  if (execution !== blocked && isHistoryMismatchText(execution.problem?.message ?? '')) {
    blocked.problem = replayDivergedError(REJECTION_STAYS, 'WORKFLOW_MISTAKE');
    return blocked;
  }
  for (const correction of corrections) await record(leased, execution, correction, deps);
  return execution;
}

async function record(
  leased: LeasedWorkflow,
  execution: Execution,
  { at, marker, row }: Correction,
  deps: CorrectionDependencies,
): Promise<void> {
  const { pending } = leased.writer;
  leased.addEntry(execution, marker);
  if (row !== undefined) pending.outgoing.push(row);
  const command = execution.commands[at];
  // The run loop sends the request of a remote step, which is due again.
  if (!isChild(command) || command.state !== 'open') return;
  const { entry, outgoing } = await buildChildStart(execution, command, leased.rows, deps);
  if (entry.kind !== 'attempt') throw new Error(`the corrected start of a child was rejected (command ${at})`);
  pending.outgoing.push(...outgoing);
  leased.addEntry(execution, entry);
  execution.applySilently(entry);
}

/** Includes the rejections that the code has yet to receive, so that a fan-out needs only one more replay. */
async function findCorrections(
  leased: LeasedWorkflow,
  execution: Execution,
  journal: readonly JournalEntry[],
  deps: CorrectionDependencies,
): Promise<readonly Correction[]> {
  const blocking = new Set(execution.mistakes.rejectedCommands);
  const corrections: Correction[] = [];
  for (const entry of withCorrections(journal)) {
    const command = entry.kind === 'failed' && entry.isValueRejected ? execution.commands[entry.at] : undefined;
    if (command === undefined || (command.state !== 'open' && !blocking.has(command))) continue;
    const correction = await tryCorrection(leased, execution, command, deps);
    if (correction !== undefined) corrections.push(correction);
  }
  return corrections;
}

/** Returns undefined if the value would be rejected again. */
async function tryCorrection(
  leased: LeasedWorkflow,
  execution: Execution,
  command: Command,
  deps: CorrectionDependencies,
): Promise<Correction | undefined> {
  const { at } = command;
  const atMs = deps.clock.now();
  const marker = createMarker('correctedValue', atMs, { corrects: at });
  if (isStep(command) && command.step.remote !== undefined) {
    const options = { atMs, expiredAttempt: undefined, graceEndMs: Infinity };
    const attempt = await buildRemoteStepAttempt(execution, command, command.step.remote, leased.rows, options);
    return attempt !== 'blocked' && attempt.entry.kind === 'attempt' ? { at, marker } : undefined;
  }
  if (!(command instanceof PublishCommand) && !isChild(command)) return undefined;
  const row = await buildOutboxRow(execution, command, leased.rows, deps).catch(() => undefined);
  if (row === undefined) return undefined;
  if (!isChild(command)) return { at, marker, row };
  const inputHash = shortHash(command.child.input);
  return (await mayStart(leased, command, deps)) ? { at, marker: { ...marker, inputHash } } : undefined;
}

/** Only the child's own service can check its input, and each rejection adds to the history. */
async function mayStart(
  { inbox, record: { name, id, run } }: LeasedWorkflow,
  { at, child, isWait, recorded }: ChildCommand,
  deps: CorrectionDependencies,
): Promise<boolean> {
  const { input, attributes } = child;
  const start = { v: 1, id: child.id, kind: 'start', input, attributes, parent: { name, id, run, at } } as const;
  if (isWait || describeLimitViolation(start) !== undefined) return false;
  const local = deps.newest(child.name);
  if (local !== undefined && 'value' in (await validateStoredValue(local.options.input, input))) return true;
  return inbox.has('resume') || (recorded?.inputHash !== undefined && recorded.inputHash !== shortHash(input));
}
