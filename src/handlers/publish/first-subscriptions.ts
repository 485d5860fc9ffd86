// A broker deletes the messages of a topic that has no subscription. Before a process first publishes to a topic, it therefore
// creates the subscriptions of the config's handlers, whose workers may not have started yet.
import type { LRUCache } from 'lru-cache';
import { countedCache } from '../../core/base/bounded.js';
import { TransportError, isPermanentError } from '../../core/base/errors.js';
import { isNonPersistentTopic, isScalableTopic } from '../../core/message/topic-name.js';
import { subscribesTo } from '../../core/message/topic-pattern.js';
import type { Publisher, PublisherRequest, Transport } from '../../ports/transport.js';
import type { HandlerPlan } from '../plan/handler-plan.js';

/** Topic names can be generated at run time. */
const MAX_REMEMBERED_TOPICS = 10_000;

export class FirstSubscriptions {
  readonly #transport: Pick<Transport, 'publisher'>;
  readonly #plans: () => readonly HandlerPlan[];
  readonly #creationByTopic: LRUCache<string, Promise<void>> = countedCache(MAX_REMEMBERED_TOPICS);

  /** @param plans the handlers whose subscriptions may be missing */
  constructor(transport: Pick<Transport, 'publisher'>, plans: () => readonly HandlerPlan[]) {
    this.#transport = transport;
    this.#plans = plans;
  }

  /** Like `Transport.publisher`, but creates the topic's subscriptions first. */
  openPublisher(topic: string, request: PublisherRequest): Promise<Publisher> {
    const open = (): Promise<Publisher> => this.#transport.publisher(topic, request);
    return this.#create(topic, request)?.then(open) ?? open();
  }

  /** Creates them once, so that a subscription that an operator deletes stays deleted. Undefined if there are none. */
  #create(topic: string, request: PublisherRequest): Promise<void> | undefined {
    const known = this.#creationByTopic.get(topic);
    if (known !== undefined) return known;
    const names = new Set(this.#plans().flatMap((plan) => (waitsFor(plan, topic) ? plan.spec.subscription : [])));
    if (names.size === 0) return undefined;
    const creation = this.#createEach(topic, names, request);
    this.#creationByTopic.set(topic, creation);
    creation.catch(() => this.#creationByTopic.delete(topic));
    return creation;
  }

  async #createEach(topic: string, names: ReadonlySet<string>, request: PublisherRequest): Promise<void> {
    // A topic can require a schema or encryption of every producer.
    const { schema, encryptWith } = request;
    for (const initialSubscription of names) {
      try {
        const publisher = await this.#transport.publisher(topic, { schema, encryptWith, initialSubscription });
        await publisher.close().catch(() => undefined);
      } catch (error) {
        // The role or the namespace may forbid it, and an administrator then creates the subscriptions.
        if (!isPermanentError(error) && !isTakenByExclusiveProducer(error)) throw error;
      }
    }
  }
}

/** The caller's own access mode decides whether it fails, waits or takes over. */
function isTakenByExclusiveProducer(error: unknown): boolean {
  return error instanceof TransportError && error.code === 'PRODUCER_BUSY';
}

/** A workflow's event topic has its own rule, and a scalable topic keeps only what a consumer has registered for. */
function waitsFor({ spec, isBroadcast, definition }: HandlerPlan, topic: string): boolean {
  if (isBroadcast || spec.initialPosition === 'latest' || definition.readsWorkflowEvents === true) return false;
  return subscribesTo(spec, topic) && !isNonPersistentTopic(topic) && !isScalableTopic(topic);
}
