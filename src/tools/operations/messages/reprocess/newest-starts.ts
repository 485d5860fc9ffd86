// Finds the newest start for each workflow id among the messages of a trigger.
import { ConfigurationError } from '../../../../core/base/errors.js';
import { sameMessageId } from '../../../../core/message/message-id.js';
import type { ReceivedMessage } from '../../../../core/message/message.js';
import { sha256 } from '../../../../system/sha256.js';
import type { StartEvent } from '../../../../workflow/events/event-message.js';

export const MAX_WORKFLOW_IDS = 250_000;

interface NewestStart extends Pick<ReceivedMessage, 'id' | 'publishTimeMs'> {
  readonly inputHash: string;
  readonly haveInputsDiffered: boolean;
}

export class NewestStarts {
  readonly #byWorkflowId: Map<string, NewestStart> = new Map();

  /** Call in the order of each partition. @throws ConfigurationError */
  add({ id, publishTimeMs }: ReceivedMessage, start: StartEvent): void {
    const own = { id, publishTimeMs, inputHash: sha256(JSON.stringify([start.input])), haveInputsDiffered: false };
    const known = this.#byWorkflowId.get(start.id) ?? own;
    // Producers set the publish time, so it decides only between partitions.
    const isNewer = known.id.topic === id.topic || publishTimeMs >= known.publishTimeMs;
    const haveInputsDiffered = known.haveInputsDiffered || known.inputHash !== own.inputHash;
    this.#byWorkflowId.set(start.id, { ...(isNewer ? own : known), haveInputsDiffered });
    if (this.#byWorkflowId.size > MAX_WORKFLOW_IDS) {
      throw new ConfigurationError([
        `"newest" compares up to ${MAX_WORKFLOW_IDS} workflow ids; replay a shorter range`,
      ]);
    }
  }

  isNewest({ id }: ReceivedMessage, start: StartEvent): boolean {
    const newest = this.#byWorkflowId.get(start.id)?.id;
    return newest?.topic === id.topic && sameMessageId(newest, id);
  }

  haveInputsDiffered(start: StartEvent): boolean {
    return this.#byWorkflowId.get(start.id)?.haveInputsDiffered === true;
  }
}
