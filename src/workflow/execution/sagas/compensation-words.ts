// What `compensate: 'impossible'` and `'unnecessary'` make of a step or child, also if a deploy has changed the option.
import { poison } from '../../../core/outcome/outcome.js';
import { DEFAULT_REDELIVERY_POLICY } from '../../../core/outcome/redelivery-policy.js';
import type { CommandEntry, CompensationWord } from '../../../core/formats/workflow-journal.js';
import type { ResolvedCompensation, UndoSpec } from '../command-specs.js';

const POLICY = { policy: DEFAULT_REDELIVERY_POLICY, timeoutMs: undefined };

/** These run only if the history has begun a compensation that a deploy has replaced with the word. */
const STAND_IN_BY_WORD: Readonly<Record<CompensationWord, ResolvedCompensation>> = {
  impossible: { ...POLICY, run: () => poison('the work cannot be undone') },
  unnecessary: { ...POLICY, run: () => undefined },
};

const UNDO_BY_WORD: Readonly<Record<CompensationWord, UndoSpec>> = {
  impossible: { word: 'impossible', compensate: { ...STAND_IN_BY_WORD.impossible, neverRuns: true } },
  unnecessary: { word: 'unnecessary', compensate: undefined },
};

export function isCompensationWord(value: unknown): value is CompensationWord {
  return value === 'impossible' || value === 'unnecessary';
}

export function undoSpecOf(word: CompensationWord): UndoSpec {
  return UNDO_BY_WORD[word];
}

/**
 * A recorded command reacts to a stop as it did when it began, so that its history replays.
 * @param wasCompensated whether the history has a compensation of the command
 * @returns undefined if the code decides
 */
export function recordedUndoSpec(
  declared: CompensationWord | undefined,
  recorded: CommandEntry,
  wasCompensated: boolean,
): UndoSpec | undefined {
  if (declared === recorded.compensate) return undefined;
  if (recorded.compensate === 'impossible') return UNDO_BY_WORD.impossible;
  if (declared === undefined) return undefined;
  if (wasCompensated) return { word: declared, compensate: STAND_IN_BY_WORD[declared] };
  // A child has no attempts to repeat, and `AwaitedChildren` knows whether a stop has waited for it.
  if (recorded.command === 'child') return undefined;
  // The journal does not say whether these steps had a compensation. A run must keep waiting for its shipment.
  const mayHaveAwaitedResult = recorded.rerunsOnCancel === true || recorded.isCleanup === true;
  const hasAwaitedResult = recorded.rerunsByDefault === true || (mayHaveAwaitedResult && declared === 'impossible');
  const compensate = hasAwaitedResult ? { ...STAND_IN_BY_WORD[declared], neverRuns: true } : undefined;
  return { word: declared, compensate };
}
