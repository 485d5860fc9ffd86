// Reads why the events and trigger messages of a workflow were dead-lettered.
import type { EmbeddedBroker } from '../../pulsar/broker/embedded-broker.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import { REASON_PROPERTY } from '../../core/outcome/failure-properties.js';
import { EVENT_SUBSCRIPTION, eventTopicName } from '../../workflow/events/event-message.js';

export async function deadLetterReasons(
  broker: EmbeddedBroker,
  workflow: string,
  read: (topic: string) => Promise<readonly ReceivedMessage[]>,
  triggerLetterTopics: readonly string[] = [],
): Promise<readonly string[]> {
  const eventLetterTopic = broker.fullName(`${eventTopicName(workflow)}-${EVENT_SUBSCRIPTION}-DLQ`);
  const letters: ReceivedMessage[] = [];
  for (const topic of new Set([eventLetterTopic, ...triggerLetterTopics])) {
    if (broker.hasTopic(topic)) letters.push(...(await read(topic)));
  }
  return letters
    .sort((a, b) => a.publishTimeMs - b.publishTimeMs)
    .map(({ properties }) => properties[REASON_PROPERTY] ?? '');
}
