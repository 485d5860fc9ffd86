// Finds the message whose trigger started a run.
import { withoutPartition } from '../../../core/message/topic-name.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { TRIGGER_TOPIC_SEARCH_ATTRIBUTE } from '../../../workflow/define/triggers.js';

export interface StartMessage {
  readonly topic: string;
  /** The broker's id, or the `pulsework-message-id` of a message that has one. See `isMessageOf`. */
  readonly id: string;
  /** Known only together with the broker's id. */
  readonly publishTimeMs: number | undefined;
}

/** Reverses `messageIdentityOf` and `replaySuffix`, from which a trigger builds the id of its start. */
export function startMessageOf({ attributes, startId, startEventId }: WorkflowRecord): StartMessage | undefined {
  const topic = attributes[TRIGGER_TOPIC_SEARCH_ATTRIBUTE];
  if (topic === undefined) return undefined;
  const prefix = `${topic}/`;
  const eventId = [startId, startEventId].find((each) => each?.includes(prefix));
  if (eventId === undefined) return undefined;
  const identity = eventId.slice(eventId.indexOf(prefix) + prefix.length);
  const [, id = identity, time] = /^(\d+:\d+[^/]*)\/(\d+)$/.exec(withoutReplaySuffix(identity)) ?? [];
  return { topic: withoutPartition(topic), id, publishTimeMs: time === undefined ? undefined : Number(time) };
}

/** A replay's suffix at the end of `startId` belongs either to the message, if a handler was replayed, or to the start. */
export function isMessageOf(startId: string, messageId: string): boolean {
  return startId.startsWith(messageId) && [startId, withoutReplaySuffix(startId)].includes(messageId);
}

function withoutReplaySuffix(id: string): string {
  return id.replace(/\/replay\/[^/]+$/, '');
}
