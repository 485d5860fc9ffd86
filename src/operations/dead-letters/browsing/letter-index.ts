// The groups and summaries of the letters in one queue.
import { createHash } from 'node:crypto';
import { redactText } from '../../../core/outcome/redaction.js';
import { Grouping } from '../grouping.js';
import type { StoredLetter } from '../stored-letter.js';
import type { DeadLetterGroup, DeadLetterQuery } from '../types.js';
import { LetterRows } from './letter-rows.js';
import type { LetterGroup } from './types.js';

const MAX_SUMMARY_LENGTH = 300;

type Label = Pick<LetterGroup, 'id' | 'handler' | 'cause' | 'fingerprint' | 'reason'>;

export class LetterIndex {
  readonly rows: LetterRows = new LetterRows();
  ungrouped = 0;
  readonly #grouping: Grouping = new Grouping();
  readonly #labels: Map<DeadLetterGroup, Label> = new Map();

  add(letter: StoredLetter): void {
    if (!letter.isVisible) return;
    const group = this.#grouping.add(letter);
    if (group === undefined) this.ungrouped += 1;
    const { id, handler, key, reason, failedAtMs, message } = letter;
    this.rows.add({
      id,
      group: group && this.#labelOf(group, letter).id,
      handler: handler?.slice(0, MAX_SUMMARY_LENGTH),
      key: key && summary(letter, key),
      reason: reason && summary(letter, reason),
      failedAtMs,
      position: message.id,
    });
  }

  groups(): LetterGroup[] {
    return [...this.#labels].map(([{ exampleId, ...group }, label]) => ({ ...group, ...label }));
  }

  /** The query that selects exactly the letters of a group. */
  queryOf(groupId: string): DeadLetterQuery | undefined {
    for (const [{ topic, handler = null, cause, fingerprint }, { id }] of this.#labels)
      if (id === groupId) return { topic, handler, cause, fingerprint };
    return undefined;
  }

  #labelOf(group: DeadLetterGroup, letter: StoredLetter): Label {
    const known = this.#labels.get(group);
    if (known !== undefined) return known;
    const { topic, handler, cause, fingerprint, reason } = group;
    const label = {
      id: createHash('sha256')
        .update(JSON.stringify([topic, handler, cause, fingerprint]))
        .digest('hex')
        .slice(0, 16),
      handler: handler?.slice(0, MAX_SUMMARY_LENGTH),
      cause: summary(letter, cause),
      fingerprint: summary(letter, fingerprint),
      reason: reason && summary(letter, reason),
    };
    this.#labels.set(group, label);
    return label;
  }
}

/** Redacts first, because a pattern might not match a secret that was cut. */
export function summary(letter: StoredLetter, text: string, maxLength: number = MAX_SUMMARY_LENGTH): string {
  const redacted = redactText(text, letter.redaction);
  return redacted.length > maxLength ? `${redacted.slice(0, maxLength)}…` : redacted;
}
