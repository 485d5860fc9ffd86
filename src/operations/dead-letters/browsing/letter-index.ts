// The groups and summaries of the letters in one queue.
import { createHash } from 'node:crypto';
import { LetterGrouper } from '../letter-grouper.js';
import { searchedFields } from '../query.js';
import type { StoredLetter } from '../stored-letter.js';
import type { DeadLetterGroup, DeadLetterQuery } from '../types.js';
import { LetterRows } from './letter-rows.js';
import type { LetterGroup } from './types.js';

const MAX_HANDLER_NAME_LENGTH = 300;

type GroupLabel = Pick<LetterGroup, 'id' | 'handler' | 'cause' | 'fingerprint' | 'reason'>;

export class LetterIndex {
  readonly rows: LetterRows = new LetterRows();
  ungroupedCount = 0;
  /** The copies of letters without a handler. Only a scan of all subscriptions could tell which of them are listed. */
  spareCount = 0;
  /** Letters of a handler that the application does not have are counted under undefined. */
  readonly countByOwner: Map<string | undefined, number> = new Map();
  readonly #grouper: LetterGrouper = new LetterGrouper();
  readonly #labelByGroup: Map<DeadLetterGroup, GroupLabel> = new Map();

  add(letter: StoredLetter): void {
    const { standing } = letter;
    if (standing === 'spare') this.spareCount += 1;
    if (standing !== 'own') return;
    const owner = letter.ownerPlan?.name;
    this.countByOwner.set(owner, (this.countByOwner.get(owner) ?? 0) + 1);
    const group = this.#grouper.add(letter);
    if (group === undefined) this.ungroupedCount += 1;
    const { handler, failedAtMs, message } = letter;
    this.rows.add({
      ...searchedFields(letter),
      group: group && this.#labelOf(group, letter).id,
      handler: handler?.slice(0, MAX_HANDLER_NAME_LENGTH),
      failedAtMs,
      position: message.id,
    });
  }

  groups(): LetterGroup[] {
    return [...this.#labelByGroup].map(([{ exampleId, ...group }, label]) => ({ ...group, ...label }));
  }

  /** The query that selects exactly the letters of a group. */
  queryOf(groupId: string): DeadLetterQuery | undefined {
    for (const [{ topic, handler = null, cause, fingerprint }, { id }] of this.#labelByGroup)
      if (id === groupId) return { topic, handler, cause, fingerprint };
    return undefined;
  }

  #labelOf(group: DeadLetterGroup, letter: StoredLetter): GroupLabel {
    const known = this.#labelByGroup.get(group);
    if (known !== undefined) return known;
    const { topic, handler, cause, fingerprint } = group;
    const label = {
      id: createHash('sha256')
        .update(JSON.stringify([topic, handler, cause, fingerprint]))
        .digest('hex')
        .slice(0, 16),
      handler: handler?.slice(0, MAX_HANDLER_NAME_LENGTH),
      cause: letter.redactAndTruncate(cause),
      fingerprint: letter.redactAndTruncate(letter.redactedFingerprint),
      reason: letter.reason && letter.redactAndTruncate(letter.reason),
    };
    this.#labelByGroup.set(group, label);
    return label;
  }
}
