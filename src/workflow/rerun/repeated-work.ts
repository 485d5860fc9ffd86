// Tells an operator what a retry or fork would do with the work of a run.
import { isCommandEntry } from '../../core/records/workflow-journal.js';
import type { WorkflowKey, WorkflowSnapshot } from '../../ports/workflow-store.js';
import { describeTurn, hasEffect } from '../replay/kept-turns.js';
import { findFailurePoint } from './failure-point.js';
import { planRetry } from './retry-plan.js';
import { readRunTurns } from './run-turns.js';

type Run = Pick<WorkflowSnapshot, 'record' | 'journal'>;

/** The finished steps, children and publishes whose results are dropped, although no compensation has undone them. */
export function findRepeatedWork(run: Run, from: string | number | undefined): readonly string[] {
  const kept = new Set(planRetry(run, from).turns.flatMap(({ key, result }) => (result === undefined ? [] : key)));
  const commands = run.journal.filter(isCommandEntry);
  const undone = new Set(
    run.journal.flatMap((entry) => (entry.kind === 'completed' ? (commands[entry.at]?.undoes ?? []) : [])),
  );
  return readRunTurns(run)
    .received.filter(({ turn, command }) => hasEffect(turn) && !kept.has(turn.key) && !undone.has(command?.at ?? -1))
    .map(({ turn }) => describeTurn(turn));
}

/**
 * The finished work that the code began because of the failure or cancellation, such as a step in a `finally` block. A
 * history does not show whether it has undone one of the steps that a retry without `from` keeps.
 */
export function findCleanupOfKeptWork(run: Run): readonly string[] {
  const { turns } = planRetry(run, undefined);
  if (!turns.some(hasEffect)) return [];
  const kept = new Set(turns.map(({ key }) => key));
  const laterEntries = new Set(run.journal.slice(findFailurePoint(run, undefined).index));
  const cleanup = readRunTurns(run).received.filter(
    ({ turn, command }) => hasEffect(turn) && !kept.has(turn.key) && command !== undefined && laterEntries.has(command),
  );
  return [...new Set(cleanup.map(({ turn }) => describeTurn(turn)))];
}

/** Whether the parent went on after the child's failure, so that its own retry would keep that failure. */
export function hasHandledFailureOf(parent: Run, { name, id }: WorkflowKey): boolean {
  const { turns } = planRetry(parent, undefined);
  const start = turns.flatMap(({ commands }) => commands).findLast((each) => each.name === name && each.child === id);
  return (
    start !== undefined &&
    turns.some(
      ({ place, result, isTentative }) => place === start.place && result?.kind === 'failed' && isTentative !== true,
    )
  );
}
