// A retry can go forward from a rollback that waits at a step which may have had its effect, and has undone nothing.
import { isCommandEntry, type JournalEntry, type RollbackQuestion } from '../../core/records/workflow-journal.js';
import type { WorkflowSnapshot } from '../../ports/workflow-store.js';
import { stuckStepsOf } from '../records/stuck-commands.js';

export function canRetryStuckRun(run: Pick<WorkflowSnapshot, 'record' | 'journal'>): boolean {
  const stuck = stuckStepsOf(run);
  // A retry repeats a step whose compensation has begun.
  return stuck.some(({ canRetry }) => canRetry) && stuck.every(({ kind }) => kind !== 'failed-compensation');
}

/** Returns the questions about unknown effects, with or without an answer. */
export function findEffectQuestions(
  journal: readonly JournalEntry[],
): readonly (RollbackQuestion & { readonly isAnswered: boolean })[] {
  const asked = journal.filter(isCommandEntry).filter(({ question }) => question?.kind === 'unknown-effect');
  if (asked.length === 0) return [];
  const answered = new Set(journal.flatMap((entry) => (entry.kind === 'completed' ? entry.at : [])));
  return asked.flatMap(({ at, question }) => (question ? { ...question, isAnswered: answered.has(at) } : []));
}

/** Whether the run has ended while its rollback waited at an unknown effect. */
export function hasOpenEffectQuestion(journal: readonly JournalEntry[]): boolean {
  return findEffectQuestions(journal).some(({ isAnswered }) => !isAnswered);
}
