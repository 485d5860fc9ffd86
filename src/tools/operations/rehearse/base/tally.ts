// Counts runs and messages by cause. A tally is plain data of bounded size, so that another process can continue it.
import { toError } from '../../../../core/base/errors.js';
import { truncateErrorText } from '../../../../core/outcome/failure-report.js';
import { redactText, type Redact } from '../../../../core/outcome/redaction.js';
import { normalizeReason } from '../../dead-letters/fingerprint.js';
import type { RehearsalFinding } from './types.js';

export const MAX_EXAMPLES = 5;
/** Beyond these, the causes of a subject share one group. */
const MAX_CAUSES = 100;
const OTHER_CAUSES = 'various other causes';

export interface Group<Subject> {
  readonly subject: Subject;
  /** The first of the causes, which may differ in their numbers and ids. */
  readonly cause: string;
  count: number;
  readonly examples: string[];
}

export type Tally<Subject> = Record<string, Group<Subject>>;

export function addToTally<Subject>(
  tally: Tally<Subject>,
  subject: Subject,
  item: { readonly id: string; readonly cause?: string | undefined },
  redact: Redact | undefined,
): void {
  const keyOf = (cause: string): string => JSON.stringify([subject, normalizeReason(cause)]);
  let cause = item.cause === undefined ? '' : displayText(item.cause, redact);
  if (cause !== '' && !(keyOf(cause) in tally) && Object.keys(tally).length >= MAX_CAUSES) cause = OTHER_CAUSES;
  const group = (tally[keyOf(cause)] ??= { subject, cause, count: 0, examples: [] });
  group.count += 1;
  if (group.examples.length < MAX_EXAMPLES) group.examples.push(displayText(item.id, redact));
}

export function displayText(text: string, redact: Redact | undefined): string {
  return truncateErrorText(redactText(text, redact));
}

/** The finding of a check that was tried and failed. */
export function failedCheck(
  check: RehearsalFinding['check'],
  subject: string,
  error: unknown,
  redact?: Redact,
): RehearsalFinding {
  const message = `could not check ${subject}: ${displayText(toError(error).message, redact)}`;
  return { check, status: 'unchecked', message, fix: 'remove the cause, and rehearse again' };
}
