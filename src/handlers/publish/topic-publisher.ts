// Publishes outside handlers, with the same encoding, validation and plugins as a handler's outgoing messages.
import { isPromise } from '../../core/base/async/is-promise.js';
import { ConfigurationError, PulseworkError, describeValue } from '../../core/base/errors.js';
import type { MessageOptions } from '../../core/message/message.js';
import type { MessageId } from '../../core/message/message-id.js';
import { isTopic, type Topic } from '../../core/message/topic.js';
import type { Clock } from '../../ports/clock.js';
import type { InTransaction } from '../../ports/transaction.js';
import { linkToHandledMessage } from '../base/forwarded-ids.js';
import { encodeMessageSyncIfPossible } from '../base/message-encoder.js';
import type { PendingPublish } from '../state/pending-settlement.js';
import { tagErrorAsOutage, type PublishFailure } from '../base/publish-failure.js';
import type { Publishers } from './publishers.js';

export interface TopicPublisher<In> {
  /**
   * Publishes a message and resolves with its id once the broker has stored it. If the broker or the topic causes a
   * failure, a handler or workflow step that throws the error uses no attempt.
   * @throws PulseworkError PUBLISH_REFUSED if the message or its topic is rejected, or ILLEGAL_STATE once the runtime
   * has closed.
   * @throws TransportError or CALL_TIMED_OUT for a transient failure. The message may or may not be stored.
   */
  publish(payload: In, options?: MessageOptions): Promise<MessageId>;
}

export function createTopicPublisher<In>(
  topic: Topic<In>,
  parts: {
    readonly publishers: Publishers;
    readonly clock: Clock;
    readonly fullName: (name: string) => string;
    readonly requireOpen: () => void;
    /** The transaction it publishes in. @default none */
    readonly where?: InTransaction | undefined;
  },
): TopicPublisher<In> {
  if (!isTopic(topic)) {
    throw new ConfigurationError([`publisher() requires a topic created with topic(), got ${describeValue(topic)}`]);
  }
  const problems = parts.publishers.unsupported(topic.producer);
  if (problems.length > 0) throw new ConfigurationError(problems.map((problem) => `topic "${topic.name}": ${problem}`));
  const name = parts.fullName(topic.name);
  return {
    async publish(payload, options) {
      parts.requireOpen();
      const encoded = encodeMessageSyncIfPossible(
        topic.message(payload, options),
        parts.clock,
        {},
        parts.publishers.audience,
      );
      const message = linkToHandledMessage(name, isPromise(encoded) ? await encoded : encoded);
      const pending: PendingPublish = {
        kind: 'message',
        topic: name,
        message,
        receipt: undefined,
      };
      const { pendingCalls } = parts.publishers;
      const call = pendingCalls && { target: { topic: name }, startedMs: parts.clock.now() };
      if (call !== undefined) pendingCalls?.add(call);
      let failure: PublishFailure | undefined;
      try {
        failure = await parts.publishers.publishAll([pending], undefined, parts.where);
      } finally {
        if (call !== undefined) pendingCalls?.delete(call);
      }
      if (failure === undefined) return pending.receipt as MessageId;
      throw toPublishError(name, failure);
    },
  };
}

/** Returns the error to throw to the caller of a failed publish. */
export function toPublishError(topic: string, failure: PublishFailure): Error {
  tagErrorAsOutage(failure);
  const isRejected = failure.kind === 'message-rejected' || failure.kind === 'topic-rejected';
  return isRejected && !isPublishRejection(failure.error) ? publishRejectedError(topic, failure.error) : failure.error;
}

function isPublishRejection(error: Error): boolean {
  return error instanceof PulseworkError && error.code === 'PUBLISH_REFUSED';
}

function publishRejectedError(topic: string, cause: Error): PulseworkError {
  return new PulseworkError('PUBLISH_REFUSED', `message for topic ${topic} was rejected: ${cause.message}`, { cause });
}
