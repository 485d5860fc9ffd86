// Finds the messages that are acknowledged on their source, but whose work still waits in a retry or dead letter.
import type { MessageOrigin } from '../../../core/message/origin.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import { findQueues } from '../dead-letters/queues.js';
import { StoredLetter } from '../dead-letters/stored-letter.js';
import { retryTopicDeniedError } from '../missing-grant.js';
import type { Inspection } from './inspection.js';
import { readRange } from './topic-range.js';
import { waitingLetters } from './waiting-retries.js';

export type OpenLetter = 'retry' | 'dead-letter';
export type OpenLetterLookup = (origin: MessageOrigin) => OpenLetter | undefined;

/**
 * Reads retry letters first, so that a message is not missed if its last attempt fails meanwhile.
 * @param again lets a dead letter count as closed if its subscription does not say
 * @throws TransportError NOT_ALLOWED if retries may wait on a topic that the role cannot read
 */
export async function readOpenLetters(
  inspection: Inspection,
  plan: HandlerPlan,
  { sinceMs, again }: { readonly sinceMs: number; readonly again: boolean },
): Promise<OpenLetterLookup> {
  const lettersByTopic = new Map<string | undefined, Map<string, OpenLetter>>();
  const add = ({ originTopic, originId }: MessageOrigin, kind: OpenLetter): void => {
    const letters = lettersByTopic.get(originTopic) ?? new Map<string, OpenLetter>();
    lettersByTopic.set(originTopic, letters.set(originId, kind));
  };
  const range = { sinceMs, untilMs: Infinity };
  const retryPartitions = await inspection.retryPartitionsOf(plan);
  if (inspection.deniedRetryTopic !== undefined) throw retryTopicDeniedError(inspection.deniedRetryTopic);
  // A retry that fails during the scan is replaced by a letter that the scan may not reach.
  await inspection.readAcknowledgements(retryPartitions);
  for await (const [, letter] of waitingLetters(inspection, plan, undefined, range)) add(letter, 'retry');
  for (const queue of await findQueues(inspection.start, { handler: plan.name }, inspection.directory)) {
    for (const partition of await inspection.partitionsOf(queue.topic)) {
      for await (const message of readRange(partition, range, inspection)) {
        const letter = new StoredLetter(message, queue);
        if (letter.standing !== 'own' || letter.ownerPlan !== plan) continue;
        const isAcknowledged = await inspection.isAcknowledged(queue.subscription, message.id);
        if (!(isAcknowledged ?? again)) add(letter.origin, 'dead-letter');
        else if (isAcknowledged === undefined) {
          inspection.note(`Replayed messages may still have letters on ${queue.topic}, which a redrive runs again.`);
        }
      }
    }
  }
  return ({ originTopic, originId }) => lettersByTopic.get(originTopic)?.get(originId);
}
