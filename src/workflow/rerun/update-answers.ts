// Reads what the callers of a run's updates have been told.
import { hasEnded, noteOf, type UpdateAnswer, type UpdateRequest } from '../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';
import { UNFINISHED_UPDATE_ERROR } from '../execution/flow/updates.js';

export interface RecordedAnswer {
  readonly answer: UpdateAnswer;
  /** Its journal index, or Infinity if the end of the run has failed the update. */
  readonly index: number;
}

/** By update id. */
export function readFirstAnswers({
  record,
  journal,
}: Pick<WorkflowSnapshot, 'record' | 'journal'>): ReadonlyMap<string, RecordedAnswer> {
  const answers = new Map<string, RecordedAnswer>();
  const updates: UpdateRequest[] = [];
  for (const [index, entry] of journal.entries()) {
    const note = noteOf(entry);
    if (note?.kind === 'update') updates.push(note);
    for (const answer of note?.kind === 'answers' ? note.answers : []) {
      if (!answers.has(answer.id)) answers.set(answer.id, { answer, index });
    }
  }
  for (const { id, name } of hasEnded(record.status) ? updates : []) {
    const answer = { id, name, atMs: record.endedMs ?? 0, error: UNFINISHED_UPDATE_ERROR };
    if (!answers.has(id)) answers.set(id, { answer, index: Infinity });
  }
  return answers;
}
