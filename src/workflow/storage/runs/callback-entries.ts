// Finds the parts of a history that concern one callback, without loading the rest. A store searches its JSON for the
// token and for the name of the answer. An encoded entry hides both, so it lists those names in a plain field.
import { ENGINE_SIGNAL_NAMES } from '../../../core/formats/engine-signals.js';
import { noteOf, type JournalEntry } from '../../../core/formats/workflow-journal.js';
import type { TextMatch } from '../../../ports/workflow/workflow-store.js';
import { SECRET_LENGTH } from '../../../system/random-secret.js';
import { answerNameOf, isAnswerName, workflowOfToken } from '../../events/callback-tokens.js';
import { updateAnswersIn } from '../events/update-events.js';

/** The names of the callbacks whose tokens or answers an entry has, or has kept from an earlier run. */
export function answerNamesIn(entry: JournalEntry): readonly string[] {
  const note = noteOf(entry);
  if (note?.kind === 'origin') return note.turns?.flatMap(({ result }) => (result ? answerNamesIn(result) : [])) ?? [];
  const names = updateAnswersIn(entry)
    .map(({ name }) => name)
    .filter(isAnswerName);
  const value = entry.kind === 'completed' ? entry.value : undefined;
  return typeof value === 'string' && workflowOfToken(value) !== undefined ? [...names, answerNameOf(value)] : names;
}

export function matchesOfCallback(token: string): readonly TextMatch[] {
  return [
    // Neither the timing of the search nor a log of statements may reveal the whole secret.
    { contains: token.slice(0, -SECRET_LENGTH / 2) },
    { contains: answerNameOf(token) },
    // Release 1.2 lists no names.
    { contains: '"encoded":', lacks: '"answerNames":' },
    // The encoded events with rejected or carried answers, whose number is limited.
    { contains: JSON.stringify(ENGINE_SIGNAL_NAMES.answers), lacks: '"answers":' },
  ];
}
