// A rejected update leaves nothing in the journal. Its answer is an event in the workflow's own inbox, where the caller
// reads it, until later rejections displace it.
import { minutes } from '../../../core/base/options.js';
import type { UpdateAnswer } from '../../../core/formats/workflow-journal.js';
import type { InboxItem } from '../../storage/events/inbox-item.js';

const MIN_KEPT_REJECTIONS = 100;
/** Up to this many are kept while their callers may still be waiting. */
const MAX_KEPT_REJECTIONS = 1_000;
const MAX_CALLER_WAIT_MS = minutes(10);

export class RejectedUpdates {
  /** By the `seq` of their event, oldest first. */
  readonly #answersBySeq: Map<number, readonly UpdateAnswer[]> = new Map();

  /** @returns whether the item contains rejections and nothing else */
  add(item: InboxItem, seq: number): boolean {
    const answers = rejectionsIn(item);
    if (answers.length > 0) this.#answersBySeq.set(seq, answers);
    return answers.length > 0;
  }

  /** True if a worker stored the answer, and then crashed before it consumed the update. */
  has(updateId: string): boolean {
    for (const answers of this.#answersBySeq.values()) if (answers.some(({ id }) => id === updateId)) return true;
    return false;
  }

  /** Removes the events that are no longer needed, and returns their `seq`. */
  takeExpired(nowMs: number): readonly number[] {
    const expired: number[] = [];
    for (const [seq, answers] of this.#answersBySeq) {
      const isRecent = answers.some(({ atMs }) => atMs > nowMs - MAX_CALLER_WAIT_MS);
      if (this.#answersBySeq.size < (isRecent ? MAX_KEPT_REJECTIONS : MIN_KEPT_REJECTIONS)) break;
      this.#answersBySeq.delete(seq);
      expired.push(seq);
    }
    return expired;
  }
}

function rejectionsIn(item: InboxItem): readonly UpdateAnswer[] {
  return item.kind === 'answers' && item.answers.every(({ rejected }) => rejected) ? item.answers : [];
}
