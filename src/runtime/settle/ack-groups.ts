// Groups the acknowledgements of handlers that finish together into one transport call, without using a timer. Each
// topic or partition has its own group, so that a lost connection fails only its own messages.
import type { MessageId } from '../../core/message/message-id.js';
import type { Subscription } from '../../ports/transport.js';
import { afterMicrotasks } from '../../system/after-microtasks.js';
import type { PortCalls } from '../base/port-calls.js';

interface Group {
  readonly ids: MessageId[];
  readonly receipt: Promise<void>;
  readonly resolve: (call: Promise<void>) => void;
}

export class AckGroups {
  readonly #subscription: Subscription;
  readonly #calls: PortCalls;
  #byTopic: Map<string, Group> = new Map();
  #isDraining = false;

  constructor(subscription: Subscription, calls: PortCalls) {
    this.#subscription = subscription;
    this.#calls = calls;
  }

  /** Resolves with the broker's receipt. If the call fails, it rejects for every member of the group. */
  add(id: MessageId): Promise<void> {
    const group = this.#byTopic.get(id.topic) ?? this.#open(id.topic);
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
    const groups = this.#byTopic;
    this.#byTopic = new Map();
    for (const { ids, resolve } of groups.values())
      resolve(this.#calls.run('acknowledging', () => this.#subscription.acknowledge(ids)));
  }

  #open(topic: string): Group {
    if (this.#byTopic.size === 0) afterMicrotasks(() => this.#flush());
    let resolve!: Group['resolve'];
    const receipt = new Promise<void>((resolveReceipt) => (resolve = resolveReceipt));
    const group: Group = { ids: [], receipt, resolve };
    this.#byTopic.set(topic, group);
    return group;
  }
}
