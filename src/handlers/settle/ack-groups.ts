// Groups the acknowledgements of handlers that finish together into one transport call, without using a timer. Each
// topic or partition has its own group, so that a lost connection fails only its own messages.
import { toError } from '../../core/base/errors.js';
import type { MessageId } from '../../core/message/message-id.js';
import type { Clock } from '../../ports/clock.js';
import type { Subscription } from '../../ports/transport.js';
import { afterMicrotasks } from '../../system/after-microtasks.js';
import type { TimedCalls } from '../base/timed-calls.js';

export interface AckReceipt {
  /** Set if the call failed, which concerns every member of the group. */
  readonly error: Error | undefined;
  /** When the call ended, in epoch milliseconds. */
  readonly atMs: number;
}

interface AckGroup {
  readonly ids: MessageId[];
  readonly receipt: Promise<AckReceipt>;
  readonly resolve: (receipt: AckReceipt) => void;
}

export class AckGroups {
  readonly #subscription: Pick<Subscription, 'acknowledge'>;
  readonly #calls: TimedCalls;
  readonly #clock: Clock;
  #pendingGroupByTopic: Map<string, AckGroup> = new Map();
  #isDraining = false;

  constructor(subscription: Pick<Subscription, 'acknowledge'>, calls: TimedCalls, clock: Clock) {
    this.#subscription = subscription;
    this.#calls = calls;
    this.#clock = clock;
  }

  /** Resolves when the broker has answered or the call has failed. Never rejects. */
  add(id: MessageId): Promise<AckReceipt> {
    const group = this.#pendingGroupByTopic.get(id.topic) ?? this.#createGroup(id.topic);
    group.ids.push(id);
    if (this.#isDraining) this.#flush();
    return group.receipt;
  }

  /** Stops delaying acknowledgements. Another runtime that shares the transport may be about to close it. */
  drain(): void {
    this.#isDraining = true;
    this.#flush();
  }

  #flush(): void {
    const groups = this.#pendingGroupByTopic;
    this.#pendingGroupByTopic = new Map();
    for (const group of groups.values()) void this.#send(group);
  }

  async #send({ ids, resolve }: AckGroup): Promise<void> {
    let error: Error | undefined;
    try {
      await this.#calls.run('acknowledging', () => this.#subscription.acknowledge(ids));
    } catch (thrown) {
      error = toError(thrown);
    }
    resolve({ error, atMs: this.#clock.now() });
  }

  #createGroup(topic: string): AckGroup {
    if (this.#pendingGroupByTopic.size === 0) afterMicrotasks(() => this.#flush());
    let resolve!: AckGroup['resolve'];
    const receipt = new Promise<AckReceipt>((resolveReceipt) => (resolve = resolveReceipt));
    const group: AckGroup = { ids: [], receipt, resolve };
    this.#pendingGroupByTopic.set(topic, group);
    return group;
  }
}
