// Stores events without sending them through the broker, which could drop them.
import type { MessageProperties } from '../../core/message/properties.js';
import type { PendingPublish } from '../../runtime/state/pending-settlement.js';
import type { EventMessage } from '../events/event-message.js';
import { EVENT_SUBSCRIPTION, eventTopicName, parsedEvent } from '../events/event-message.js';
import type { ActivationParts } from './activation-parts.js';
import type { IntakeParts } from './event-intake.js';
import { isStoreDown, storeEvent } from './event-intake.js';

type Parts = IntakeParts & Pick<ActivationParts, 'outgoing' | 'names'>;

export class DirectEvents {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /**
   * @returns false if the event must be published: it needs a dead letter, or its workflow's start may be on the topic
   * @throws store errors
   */
  async store(name: string, event: EventMessage, context: MessageProperties | undefined): Promise<boolean> {
    const result = await storeEvent(name, event, context, this.#parts);
    if (result.kind === 'child-rejected') return this.store(result.parent, result.reply, context);
    if (result.kind === 'stored') this.#parts.dispatch({ name, id: event.id }, event.kind === 'terminate');
    return result.kind === 'stored';
  }

  /** Stores an outgoing message if it is an event between a parent and a child. Returns what remains to be published. */
  async relay(pending: PendingPublish): Promise<PendingPublish | undefined> {
    const { outgoing, names, telemetry } = this.#parts;
    const prefix = outgoing.fullName(eventTopicName(''));
    const event = pending.topic.startsWith(prefix) ? parsedEvent(pending.message.payload) : undefined;
    if (event === undefined || (event.parent === undefined && event.kind !== 'child-ended')) return pending;
    const name = pending.topic.slice(prefix.length);
    // A child that is not registered here may belong to a service with another store.
    if (event.kind !== 'start' || names.includes(name)) {
      const context = telemetry.contextOf(pending.message.properties, {
        workflow: name,
        id: event.id,
        kind: event.kind,
      });
      try {
        if (await this.store(name, event, context)) return undefined;
      } catch (error) {
        // The event handler retries and dead-letters an event that only fails by itself.
        if (await isStoreDown(error, this.#parts)) throw error;
      }
    }
    return { ...pending, initialSubscription: EVENT_SUBSCRIPTION };
  }
}
