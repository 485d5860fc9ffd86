// Replays a run on code that may have changed since its last turn. Two changes need an amendment to the journal: a patch
// that was added after its code was released, and an input field with a new default. Trial replays find both.
import { isHistoryMismatchText } from '../../core/base/released-texts.js';
import {
  hasEnded,
  createPatchEntry,
  createInputEntry,
  isCommandEntry,
  type JournalEntry,
} from '../../core/records/workflow-journal.js';
import type { WorkflowSnapshot } from '../../ports/workflow-store.js';
import type { RunnableWorkflow } from '../define/runnable-workflow.js';
import { findAddedFields, watchAbsentFields, type AddedField } from '../values/added-fields.js';
import { Execution, type ExecutionDependencies } from './execution.js';
import { warnOnce } from '../values/field-warnings.js';
import { findInputEntry, parseOnce } from '../values/parsed-values.js';
import { lastFinishedTurn } from './turns.js';
import { isContainer, withValueAt } from '../values/value-paths.js';

/** Bounds the replays of a run that stays blocked. */
const MAX_PATCH_TRIALS = 32;
const ABSENT_FIELD_WARNING =
  'workflow input lacks a field that its schema now fills in: the run may already depend on its absence, so it stays undefined; read the field only where it is needed, or give it a fallback in the code';
const CHANGED_CONSTANT_WARNING =
  'workflow receives a recorded copy of a constant that has changed, so "===" and Map keys no longer match it; compare one of its fields instead';

export interface ReplayedRun {
  readonly execution: Execution;
  /** The execution has applied these entries. A worker must record them before it does anything else. */
  readonly amendments: readonly JournalEntry[];
  /** The paths of the added input fields that stay undefined. */
  readonly absentFields?: readonly string[] | undefined;
}

interface Run extends Pick<WorkflowSnapshot, 'record' | 'journal'> {
  readonly workflow: RunnableWorkflow;
  readonly deps: ExecutionDependencies;
  readonly nowMs: number;
}

/** @param execution has replayed the journal as it is */
export async function adaptToChangedCode(
  execution: Execution,
  journal: readonly JournalEntry[],
  deps: ExecutionDependencies,
  nowMs: number,
): Promise<ReplayedRun> {
  const run = { workflow: execution.workflow, record: execution.record, journal, deps, nowMs };
  const plain = { execution, amendments: [] };
  if (run.journal.length === 0 || !plain.execution.has('recordsDecisions')) return plain;
  for (const field of plain.execution.values.changedConstants) {
    warnOnce(run, deps.logger, CHANGED_CONSTANT_WARNING, field);
  }
  const patched = (await findForgottenPatches(run, plain)) ?? plain;
  return hasEnded(run.record.status) ? patched : fillAddedFields(run, patched);
}

async function replayWith(
  { workflow, record, journal, deps }: Run,
  amendments: readonly JournalEntry[],
): Promise<ReplayedRun> {
  const execution = new Execution(workflow, record, deps);
  await execution.replay([...journal, ...amendments]);
  return { execution, amendments };
}

/** Searches for the fewest patches with which the code matches the history. */
async function findForgottenPatches(run: Run, plain: ReplayedRun): Promise<ReplayedRun | undefined> {
  const declared = run.workflow.options.patches && 'current';
  const candidates = extendPatches([], plain.execution);
  // The list grows during the loop, because a patched path may ask for further patches.
  for (const [index, names] of candidates.entries()) {
    if (index === MAX_PATCH_TRIALS) break;
    const trial = await replayWith(
      run,
      names.map((name) => createPatchEntry(name, 0, run.nowMs, declared)),
    );
    if (trial.execution.problem === undefined) return trial;
    candidates.push(...extendPatches(names, trial.execution));
  }
  return undefined;
}

/** Only a mismatch is evidence of another path. A bug on the unpatched path must not change the answer of a patch. */
function extendPatches(names: readonly string[], { problem, patches }: Execution): (readonly string[])[] {
  if (problem === undefined || !isHistoryMismatchText(problem.message)) return [];
  return [...patches.answers].flatMap(([name, isPatched]) => (isPatched ? [] : [[...names, name]])).toReversed();
}

async function fillAddedFields(run: Run, replayed: ReplayedRun): Promise<ReplayedRun> {
  const { workflow, record, journal } = run;
  const entry = findInputEntry(journal);
  const recorded = entry?.parsed ?? { value: record.input };
  if (recorded.isUnrecorded || !isContainer(recorded.value) || !(entry ?? journal.some(isCommandEntry))) {
    return replayed;
  }
  const current = await parseOnce(workflow.options.input, record.input);
  if ('problem' in current) return replayed;
  const output = current.parsed ?? { value: record.input };
  const added = findAddedFields(recorded.value, output.value);
  if (added.length === 0) return replayed;

  const unnoticed = await findUnnoticedFields(run, replayed, added);
  const absentFields = added.filter((field) => !unnoticed.has(field)).map(({ path }) => path.join('.'));
  for (const field of absentFields) warnOnce(run, run.deps.logger, ABSENT_FIELD_WARNING, field);
  if (unnoticed.size === 0) return { ...replayed, absentFields };
  const value = [...unnoticed].reduce<unknown>(
    (filled, field) => withValueAt(filled, field.path, field.value),
    recorded.value,
  );
  const parsed = { ...recorded, value, ...(output.hasInstances && { hasInstances: true as const }) };
  const filled = await replayWith(run, [...replayed.amendments, createInputEntry(parsed, run.nowMs)]);
  return { ...(filled.execution.problem === undefined ? filled : replayed), absentFields };
}

/** A field that no finished turn has looked for cannot change the past. */
async function findUnnoticedFields(
  { workflow, record, journal, deps }: Run,
  { amendments }: ReplayedRun,
  added: readonly AddedField[],
): Promise<ReadonlySet<AddedField>> {
  const finishedTurn = lastFinishedTurn(journal, record.status === 'blocked');
  const unnoticed = new Set(added);
  const trial = new Execution(workflow, record, deps);
  trial.values.observeInput = (input) =>
    watchAbsentFields(input, added, (field) => {
      if (trial.turn <= finishedTurn) unnoticed.delete(field);
    });
  await trial.replay([...journal, ...amendments]);
  const hasSeenWholePast =
    (trial.problem === undefined || trial.turn > finishedTurn) && trial.resultsFromEarlierRun?.isActive !== true;
  return hasSeenWholePast ? unnoticed : new Set();
}
