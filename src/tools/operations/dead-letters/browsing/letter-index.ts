// The groups and summaries of the letters in one queue.
import { sha256 } from '../../../../system/sha256.js';
import { LetterGrouper } from '../letter-grouper.js';
import { searchedFields } from '../query.js';
import type { StoredLetter } from '../stored-letter.js';
import type { DeadLetterGroup, DeadLetterQuery } from '../types.js';
import { LetterRows } from './letter-rows.js';
import type { LetterGroup } from './types.js';
import { formatMessageId, type MessageId } from '../../../../core/message/message-id.js';

const MAX_HANDLER_NAME_LENGTH = 300;
const MAX_OWNERLESS_POSITIONS = 50_000;

type GroupLabel = Pick<LetterGroup, 'id' | 'handler' | 'cause' | 'fingerprint' | 'reason'>;

export class LetterIndex {
  readonly rows: LetterRows = new LetterRows();
  ungroupedCount = 0;
  /** The letters of a shared topic that belong to no handler, by their formatted position. */
  readonly ownerless: Map<string, { readonly position: MessageId; readonly isSpare: boolean }> = new Map();
  /** Counted beyond the limit of `ownerless`. */
  spareCount = 0;
  /** The spare copies that this index lists, because no other subscription accounts for them. */
  readonly adopted: ReadonlySet<string>;
  /** Letters of a handler that the application does not have are counted under undefined. */
  readonly countByOwner: Map<string | undefined, number> = new Map();
  readonly #grouper: LetterGrouper = new LetterGrouper();
  readonly #labelByGroup: Map<DeadLetterGroup, GroupLabel> = new Map();

  constructor(adopted: ReadonlySet<string> = new Set()) {
    this.adopted = adopted;
  }

  get knowsAllOwnerless(): boolean {
    return this.ownerless.size < MAX_OWNERLESS_POSITIONS;
  }

  add(letter: StoredLetter): void {
    if (!this.#trackStanding(letter)) return;
    const owner = letter.ownerPlan?.name;
    this.countByOwner.set(owner, (this.countByOwner.get(owner) ?? 0) + 1);
    const group = this.#grouper.add(letter);
    if (group === undefined) this.ungroupedCount += 1;
    const { handler, failedAtMs, message } = letter;
    this.rows.add({
      ...searchedFields(letter, letter.redactRule),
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
    for (const [{ topic, handler = null, cause, fingerprint }, { id }] of this.#labelByGroup) {
      if (id === groupId) return { topic, handler, cause, fingerprint };
    }
    return undefined;
  }

  /** @returns whether this index lists the letter */
  #trackStanding({ standing, ownerPlan, queue, message: { id: position } }: StoredLetter): boolean {
    if (ownerPlan !== undefined || queue.plans.length <= 1 || standing === 'foreign') return standing === 'own';
    const key = formatMessageId(position);
    const isSpare = standing === 'spare';
    if (isSpare) this.spareCount += 1;
    if (this.knowsAllOwnerless) this.ownerless.set(key, { position, isSpare });
    return !isSpare || this.adopted.has(key);
  }

  #labelOf(group: DeadLetterGroup, letter: StoredLetter): GroupLabel {
    const known = this.#labelByGroup.get(group);
    if (known !== undefined) return known;
    const { topic, handler, cause, fingerprint } = group;
    const label = {
      id: sha256(JSON.stringify([topic, handler, cause, fingerprint])).slice(0, 16),
      handler: handler?.slice(0, MAX_HANDLER_NAME_LENGTH),
      cause: letter.redactAndTruncate(cause),
      fingerprint: letter.redactAndTruncate(letter.redactedFingerprint),
      reason: letter.reason && letter.redactAndTruncate(letter.reason),
    };
    this.#labelByGroup.set(group, label);
    return label;
  }
}
