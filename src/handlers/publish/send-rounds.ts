// Decides which outgoing messages may be in flight together without changing their order.
import { effectiveOrderingKey } from '../../core/message/message-key.js';
import type { EncodedMessage } from '../../core/message/message.js';
import type { PendingPublish } from '../state/pending-settlement.js';

export interface SendConditions {
  /** A plugin may delay one message longer than the next. */
  readonly hasPlugins: boolean;
  /** A transaction fails as a whole, so no message can overtake a failed one. */
  readonly isTransactional: boolean;
}

/**
 * Divides the messages without a receipt into rounds. A round is sent once the previous one is stored.
 * @param outputs the messages of each outcome, in input order.
 */
export function splitIntoRounds(
  outputs: readonly (readonly PendingPublish[])[],
  { hasPlugins, isTransactional }: SendConditions,
): PendingPublish[][] {
  let round: PendingPublish[] = [];
  const rounds = [round];
  const latestByDestination = new Map<string, { readonly message: EncodedMessage; readonly output: unknown }>();
  for (const output of outputs) {
    for (const publish of output) {
      if (publish.receipt !== undefined) continue;
      const { message } = publish;
      const destination = topicAndKeyOf(publish);
      const latest = latestByDestination.get(destination);
      if (latest !== undefined) {
        const mayOvertake = hasPlugins || !shareProducer(latest.message, message);
        const hasKey = destination !== publish.topic;
        // Within one outcome, only keys have an order, and it must also hold if the earlier message fails.
        if (latest.output === output ? hasKey && (mayOvertake || !isTransactional) : mayOvertake) {
          rounds.push((round = []));
          latestByDestination.clear();
        }
      }
      latestByDestination.set(destination, { message, output });
      round.push(publish);
    }
  }
  return rounds;
}

/** After a failed round, each key resumes from its first failure, so that its newest message is stored last. */
export function forgetReceiptsBehindFailures(round: readonly PendingPublish[]): void {
  const failed = new Set<string>();
  for (const publish of round) {
    const destination = topicAndKeyOf(publish);
    if (failed.has(destination)) publish.receipt = undefined;
    else if (publish.receipt === undefined && destination !== publish.topic) failed.add(destination);
  }
}

function topicAndKeyOf({ topic, message }: PendingPublish): string {
  const key = effectiveOrderingKey(message);
  return key === undefined ? topic : `${topic} ${key}`;
}

export function shareProducer(a: EncodedMessage, b: EncodedMessage): boolean {
  return (
    a.schema === b.schema && (a.producer === b.producer || JSON.stringify(a.producer) === JSON.stringify(b.producer))
  );
}
