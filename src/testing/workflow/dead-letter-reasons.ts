// Reads why the events and trigger messages of a workflow were dead-lettered.
import type { ReceivedMessage } from '../../core/message/message.js';
import { REASON_PROPERTY } from '../../core/outcome/failure-properties.js';
import { EVENT_SUBSCRIPTION, eventTopicName } from '../../workflow/events/event-message.js';
import type { FleetWorld } from '../fleet/fleet-world.js';

export async function deadLetterReasons(
  world: FleetWorld,
  workflow: string,
  triggerLetterTopics: readonly string[] = [],
): Promise<readonly string[]> {
  const eventLetterTopic = world.broker.fullName(`${eventTopicName(workflow)}-${EVENT_SUBSCRIPTION}-DLQ`);
  const letters: ReceivedMessage[] = [];
  for (const topic of new Set([eventLetterTopic, ...triggerLetterTopics])) {
    letters.push(...(await world.read(topic)));
  }
  return letters
    .sort((a, b) => a.publishTimeMs - b.publishTimeMs)
    .map(({ properties }) => properties[REASON_PROPERTY] ?? '');
}
