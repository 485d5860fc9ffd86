// Replays a run on code that may have changed since its last turn. Two changes need an amendment to the journal: a patch
// that was added after its code was released, and an input field with a new default. Trial replays find both.
import { isHistoryMismatchText } from '../../core/base/released-texts.js';
import {
  hasEnded,
  createPatchEntry,
  createInputEntry,
  isCommandEntry,
  type CommandKind,
  type JournalEntry,
} from '../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';
import type { RunnableWorkflow } from '../define/runnable-workflow.js';
import {
  findAddedFields,
  groupAddedFields,
  nameOfAddedField,
  watchAbsentFields,
  type AddedField,
} from '../values/added-fields.js';
import { Execution, type ExecutionDependencies } from './execution.js';
import { warnOnce } from '../values/field-warnings.js';
import { findInputEntry, parseOnce } from '../values/parsed-values.js';
import { isContainer, withValuesAt } from '../values/value-paths.js';
import { isLostItemText } from './flow/map-items.js';
import { annotate } from './new-entries.js';
import { splitIntoTurns, type RecordedTurn } from './turns.js';

/** Bounds the replays of a run that stays blocked. */
const MAX_PATCH_TRIALS = 32;
const ABSENT_FIELD_WARNING =
  'workflow input lacks a field that its schema now fills in: the history shows that the run took the path without it, so it stays undefined; give it a fallback in the code';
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
function extendPatches(names: readonly string[], execution: Execution): (readonly string[])[] {
  if (!isMismatched(execution)) return [];
  const unpatched = [...execution.patches.answers].flatMap(([name, isPatched]) => (isPatched ? [] : name));
  return unpatched.map((name) => [...names, name]).toReversed();
}

function isMismatched({ problem }: Execution): boolean {
  return problem !== undefined && isHistoryMismatchText(problem.message);
}

/** The items of a map that have gained a default must not lose it again, so such a run stays blocked. */
function hasTakenAnotherPath(execution: Execution): boolean {
  return isMismatched(execution) && !isLostItemText(execution.problem?.message ?? '');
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

  const replayWithFields = (fields: readonly AddedField[]): Promise<ReplayedRun> => {
    const value = withValuesAt(recorded.value, fields);
    const parsed = { ...recorded, value, ...(output.hasInstances && { hasInstances: true as const }) };
    return replayWith(run, [...replayed.amendments, createInputEntry(parsed, run.nowMs)]);
  };
  const withAll = await replayWithFields(added);
  const filled = hasTakenAnotherPath(withAll.execution)
    ? await fillEachField(added, replayed, replayWithFields)
    : withAll;
  // A blocked run records no default, so that the deploy which frees it may choose another.
  if (filled.execution.problem !== undefined) return { execution: filled.execution, amendments: replayed.amendments };
  const receivable = added.filter((field) => filled.absentFields?.includes(nameOfAddedField(field)) !== true);
  const used = await findFieldUsedWhileAbsent(run, replayed, receivable);
  if (used !== undefined) {
    replayed.execution.block(describeLateField(used), 'WORKFLOW_MISTAKE');
    return replayed;
  }
  for (const field of filled.absentFields ?? []) warnOnce(run, run.deps.logger, ABSENT_FIELD_WARNING, field);
  return filled;
}

/**
 * Finds a field that the code read before it did work. No history shows whether that work used the field. If it did, the
 * default would contradict it, and if only later work does, that work would get `undefined`.
 */
async function findFieldUsedWhileAbsent(
  { workflow, record, journal, deps, nowMs }: Run,
  unfilled: ReplayedRun,
  fields: readonly AddedField[],
): Promise<AddedField | undefined> {
  const [anyField] = fields;
  // Code that cannot follow the history without the fields has not written it.
  if (anyField === undefined || unfilled.execution.problem !== undefined) return undefined;
  const lastRecordedTurn = splitIntoTurns(journal).findLastIndex(hasWork);
  if (lastRecordedTurn === -1 && unfilled.execution.resultsFromEarlierRun === undefined) return undefined;
  let firstRead: { readonly field: AddedField; readonly turn: number } | undefined;
  const trial = new Execution(workflow, record, deps);
  const onRead = (field: AddedField): void => void (firstRead ??= { field, turn: trial.turn });
  trial.values.observeInput = (input) => watchAbsentFields(input, fields, onRead);
  await trial.replay([...journal, ...unfilled.amendments]);
  // `structuredClone` rejects the watched input without reading it.
  if (trial.problem !== undefined) onRead(anyField);
  const lastWorkTurn = Math.max(lastRecordedTurn, await deliverKeptResults(trial, nowMs));
  return firstRead !== undefined && firstRead.turn <= lastWorkTurn ? firstRead.field : undefined;
}

/** Takes a retry or fork through the results that it keeps. @returns the last turn that asked for finished work, or -1 */
async function deliverKeptResults(trial: Execution, nowMs: number): Promise<number> {
  let lastWorkTurn = -1;
  while (!trial.isOver) {
    const entry = trial.resultsFromEarlierRun?.nextEntry(nowMs);
    if (entry === undefined) break;
    const command = entry.kind === 'completed' ? trial.commands[entry.at] : undefined;
    if (command !== undefined && isWork(command.kind)) lastWorkTurn = Math.max(lastWorkTurn, command.turn);
    await trial.apply(annotate(trial, entry));
  }
  return lastWorkTurn;
}

/** Whether a value can have left the run in this turn. */
function hasWork({ commands, hasNotes }: RecordedTurn): boolean {
  return hasNotes === true || commands.some(({ command }) => isWork(command));
}

function isWork(kind: CommandKind): boolean {
  return kind !== 'sleep' && kind !== 'signal';
}

function describeLateField(field: AddedField): string {
  return `the input field ${JSON.stringify(nameOfAddedField(field))} is new to this run, but the code reads it before work that the run has done without it; make the field optional and give it a fallback in the code, or, if the caller has sent it, read it only where it is needed or behind flow.patched()`;
}

/** Leaves out only the fields with which the code departs from the history. */
async function fillEachField(
  added: readonly AddedField[],
  unfilled: ReplayedRun,
  replayWithFields: (fields: readonly AddedField[]) => Promise<ReplayedRun>,
): Promise<ReplayedRun> {
  let best = unfilled;
  let kept: readonly AddedField[] = [];
  const absentFields: string[] = [];
  for (const [name, fields] of groupAddedFields(added)) {
    const trial = await replayWithFields([...kept, ...fields]);
    const departs = hasTakenAnotherPath(trial.execution) && reachOf(trial.execution) < reachOf(best.execution);
    if (departs) absentFields.push(name);
    else {
      best = trial;
      kept = [...kept, ...fields];
    }
  }
  return { ...best, absentFields };
}

/** How many entries the code has followed. */
function reachOf({ problem, entries }: Execution): number {
  return problem === undefined ? Infinity : entries;
}
