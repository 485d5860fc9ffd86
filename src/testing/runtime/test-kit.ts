// What `testRuntime` and `testFleet` share: publishing, advancing time and reading the results.
import type { EmbeddedBroker } from '../../pulsar/broker/embedded-broker.js';
import type { Delay } from '../../core/base/temporal.js';
import { withDates, type MessageOptions } from '../../core/message/message.js';
import type { MessageId } from '../../core/message/message-id.js';
import { isTopic, topic as topicNamed, type Topic } from '../../core/message/topic.js';
import { withoutPartition } from '../../core/message/topic-name.js';
import { encodeMessage } from '../../handlers/base/message-encoder.js';
import type { FakeClock } from '../faults/fake-clock.js';
import type { FleetWorld } from '../fleet/fleet-world.js';
import type { TestDeadLetter, TestMessage, TestOutcome } from './test-topic-reader.js';

export abstract class TestKit {
  readonly clock: FakeClock;
  /** The underlying broker, for `inject`, `unload`, `stats` and batches. */
  readonly broker: EmbeddedBroker;
  readonly #world: FleetWorld;

  /** @internal */
  constructor(world: FleetWorld) {
    this.clock = world.clock;
    this.broker = world.broker;
    this.#world = world;
  }

  /**
   * Publishes to any topic as an external service would, bypassing the runtime, plugins and injected faults. A
   * `topic()` validates the payload against its schema. A topic name accepts anything that the handler's codec (or
   * JSON) can encode, so you can test invalid input. Await `settled` before checking results.
   * @throws PulseworkError PUBLISH_REFUSED; TransportError.
   */
  publish(topic: string, payload: unknown, options?: MessageOptions): Promise<MessageId>;
  publish<In>(topic: Topic<In>, payload: In, options?: MessageOptions): Promise<MessageId>; // Keep last: compiler errors describe the last overload.
  async publish(topic: string | Topic<never>, payload: unknown, options: MessageOptions = {}): Promise<MessageId> {
    const name = this.#fullTopicName(topic);
    const target = isTopic(topic) ? topic : topicNamed(topic, { codec: this.#world.topicReader.codecOf(name) });
    return this.broker.publish(
      name,
      await encodeMessage({ topic: target, payload, options: withDates(options) }, this.clock),
    );
  }

  /** Resolves when no more work can happen without advancing the clock. */
  settled(): Promise<void> {
    return this.#world.settled();
  }

  /**
   * Advances time and runs all work that becomes due.
   * @param delay Non-negative milliseconds, or a `Temporal.Duration`.
   * @throws ConfigurationError; in a strict test, WorkflowError WORKFLOW_DIVERGED after a non-deterministic call
   */
  advanceBy(delay: Delay): Promise<void> {
    return this.#world.advanceBy(delay);
  }

  /** The outcome of each delivery so far, in settlement order. Includes failures that are waiting for a retry. */
  outcomes(): readonly TestOutcome[] {
    return this.#world.reports.map((report) => this.#world.topicReader.toTestOutcome(report));
  }

  /**
   * The dead letters of all handlers of a topic, in the order in which they were stored.
   * @throws ConfigurationError when no handler listens to the topic.
   */
  deadLetters(topic: string | Topic<never>): readonly TestDeadLetter[] {
    return this.#world.topicReader.readDeadLetters(this.#fullTopicName(topic));
  }

  /**
   * All messages ever published to the topic, by handlers or by the test.
   * @throws ConfigurationError if the topic has no messages and no handler or workflow reads it or lists it in `publishes`.
   */
  published(topic: string | Topic<never>): readonly TestMessage[] {
    return this.#world.topicReader.readPublishedMessages(
      this.#fullTopicName(topic),
      isTopic(topic) ? topic.codec : undefined,
    );
  }

  #fullTopicName(topic: string | Topic<never>): string {
    // The config's `topics` function must not rename a topic twice.
    if (typeof topic === 'string' && topic.includes('://') && this.broker.topics().includes(topic)) {
      return withoutPartition(topic);
    }
    return withoutPartition(this.#world.fullTopicName(isTopic(topic) ? topic.name : topic));
  }
}
