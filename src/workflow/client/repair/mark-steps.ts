// Records an operator's answer for a stuck run. The call takes the run's lease, and appends an ordinary result, after
// which a worker of any release continues. An event would not be safe: an older worker would leave it unread, and run
// the step or compensation at the next resume.
import { describeValue } from '../../../core/base/errors.js';
import { OptionChecker } from '../../../core/base/options.js';
import { hasEnded, isCommandEntry, type JournalEntry } from '../../../core/formats/workflow-journal.js';
import type { WorkflowChange, WorkflowKey, WorkflowSnapshot } from '../../../ports/workflow/workflow-store.js';
import { wrongStateError } from '../../define/workflow-errors.js';
import { isParkedByPause } from '../../pauses/pauses.js';
import {
  acceptsMark,
  stepNumberOf,
  stuckStepsOf,
  type Mark,
  type StuckStep,
} from '../../storage/runs/stuck-commands.js';
import { COMPLETED_CHILD_REMEDY, stuckRunError } from '../../storage/runs/stuck-questions.js';
import type { ClientHost } from '../client-host.js';
import { nextEntryMs, writeAndRelease } from '../client-lease.js';
import { readWorkflow } from './rerun.js';
import { leaseStuckRun, runChangedError, stateChangedError } from './stuck-lease.js';

/** The name of a step or child, its number if several have that name, or all at which the run waits. */
export type StepSelector = string | number | { readonly all: true };

type Run = Pick<WorkflowSnapshot, 'record' | 'journal'>;

const WORDS_BY_MARK = {
  done: { call: 'markDone', target: 'stuck compensation', of: ' of', subject: 'the compensation of ' },
  failed: { call: 'markFailed', target: 'stuck step', of: '', subject: '' },
} as const;

/**
 * @param expected the run as the caller has seen it
 * @returns what was marked
 * @throws WorkflowError WORKFLOW_NOT_FOUND or ILLEGAL_STATE
 */
export async function markSteps(
  host: ClientHost,
  key: WorkflowKey,
  mark: Mark,
  step: StepSelector,
  expected?: Run,
): Promise<readonly StuckStep[]> {
  checkStepArgument(mark, step);
  // This check takes no lease, so a mistaken call disturbs no worker.
  const seen = await readWorkflow(host, key);
  if (seen.record.seed !== (expected ?? seen).record.seed) throw runChangedError(key);
  selectStuckSteps(seen, mark, step);

  const { leased, checked: marked } = await leaseStuckRun(host, seen, (run) => {
    if (run.journal.length !== (expected ?? run).journal.length) throw stateChangedError(key);
    return selectStuckSteps(run, mark, step);
  });
  const atMs = nextEntryMs(host, leased);
  const entries = marked.map((each) => toAnswerEntry(each, mark, atMs));
  const others = stuckStepsOf(leased).filter(({ at }) => !marked.some((each) => each.at === at));
  const change = stateAfter(host, leased, marked, others);
  await writeAndRelease(host, leased, entries, change);
  return marked;
}

function checkStepArgument(mark: Mark, step: unknown): void {
  const check = new OptionChecker(WORDS_BY_MARK[mark].call);
  const isAll = typeof step === 'object' && step !== null && 'all' in step && step.all === true;
  if (typeof step !== 'string' && !Number.isInteger(step) && !isAll) {
    check.problem(`"step" must be the name or number of a step, or { all: true }, got ${describeValue(step)}`);
  }
  check.throwIfAny();
}

/** Returns at least one step. @throws WorkflowError ILLEGAL_STATE, which says why there is nothing to mark */
export function selectStuckSteps(run: Run, mark: Mark, step: StepSelector): readonly StuckStep[] {
  const { record, journal } = run;
  const { status } = record;
  const words = WORDS_BY_MARK[mark];
  const reject = (problem: string): Error => wrongStateError({ name: record.name, id: record.id }, problem);
  const isAll = typeof step === 'object';
  const subject = typeof step === 'number' ? `step ${step}` : JSON.stringify(step);
  const named = journal
    .filter(isCommandEntry)
    .filter((command) => (typeof step === 'number' ? stepNumberOf(command) : command.name) === step);
  const stuck = stuckStepsOf(run);
  const markable = stuck.filter(({ kind }) => acceptsMark(kind, mark));
  const choices = markable.map(({ stepName, stepNumber }) => `${JSON.stringify(stepName)} (step ${stepNumber})`);
  const hint = choices.length === 0 ? '' : `; it is stuck at ${words.subject}${choices.join(', ')}`;

  // A repeated call would mark the next step of that name.
  const isShared = named.filter(({ command }) => command === 'step' || command === 'child').length > 1;
  if (isShared && markable.length > 0) throw reject(`has several steps named ${subject}, so pass a number${hint}`);
  const selected = stuck.filter(({ at }) => isAll || named.some((command) => command.at === at));
  const found = selected.filter(({ kind }) => acceptsMark(kind, mark));
  if (found.length > 0) return found;

  const field = mark === 'done' ? 'isDoneByHand' : 'isFailedByHand';
  const marked = new Set(journal.flatMap((entry) => (field in entry && 'at' in entry ? entry.at : [])));
  if (!isShared && named.some(({ at }) => marked.has(at))) {
    throw reject(`already has ${words.subject}${subject} marked as ${mark}`);
  }
  if (hasEnded(status)) throw reject(`has already ended (${status})`);
  if (status !== 'stuck') throw reject(`is ${status}; only a ${words.target} can be marked as ${mark}`);
  const [other] = selected;
  if (other !== undefined) throw reject(describeOtherRemedy(other, isAll ? JSON.stringify(other.stepName) : subject));
  throw reject(`has no ${words.target}${isAll ? '' : `${words.of} ${subject}`}${hint}`);
}

function describeOtherRemedy({ kind }: StuckStep, subject: string): string {
  if (kind === 'held-step') {
    return `is held at ${subject}, which is no compensation; fix the cause and retry the workflow, or mark the step as failed if it had no effect`;
  }
  if (kind === 'completed-child') return `waits until ${subject} is undone; ${COMPLETED_CHILD_REMEDY}`;
  return `waits until ${subject} is undone; retry the workflow, or undo it by hand and mark it as done`;
}

function toAnswerEntry({ kind, at, error, late }: StuckStep, mark: Mark, atMs: number): JournalEntry {
  if (mark === 'done') return { kind: 'completed', at, atMs, isUnseen: true, isDoneByHand: true };
  if (kind !== 'held-step') return { kind: 'completed', at, atMs, isUnseen: true, isFailedByHand: true };
  return {
    kind: 'failed',
    at,
    atMs,
    error,
    ...(late && { late }),
    isRefusal: true,
    isUnseen: true,
    isFailedByHand: true,
  };
}

/** Holds until a worker runs the code, which a pause delays. */
function stateAfter(
  { redact }: ClientHost,
  { record }: Run,
  marked: readonly StuckStep[],
  others: readonly StuckStep[],
): WorkflowChange {
  const [other] = others;
  const waits = [...record.waits];
  for (const { kind, stepName } of marked) {
    const markedCommand = kind === 'held-step' ? 'step' : 'compensate';
    const index = waits.findIndex(({ command, name }) => command === markedCommand && name === stepName);
    if (index >= 0) waits.splice(index, 1);
  }
  return {
    status: other === undefined ? 'running' : 'stuck',
    waits,
    // The error of a paused run says when the pause began.
    error: isParkedByPause(record) ? record.error : other && stuckRunError(record, other, others.length, redact),
  };
}
