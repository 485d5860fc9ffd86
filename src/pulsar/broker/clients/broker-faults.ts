// Seeded fault injection. Decides which operations fail. ConsumerConnection applies the connection faults.
import { TransportError } from '../../../core/base/errors.js';
import { withoutPartition } from '../../../core/message/topic-name.js';
import {
  FAULT_NAMES,
  resolveFaults,
  type FaultName,
  type FaultOptions,
  type ResolvedFault,
  type ResolvedFaults,
} from './fault-options.js';

/** The handle returned by `EmbeddedBroker.inject`. */
export interface InjectedFaults {
  /** How often each fault has happened. */
  readonly counts: Readonly<Record<FaultName, number>>;
  /** Stops injecting faults. Delays and silent connections already in progress run their course. */
  end(): void;
}

/** The faults to apply to one delivery. */
export interface DeliveryFaults {
  /** Milliseconds until the connection times out, or undefined if the delivery is not lost. */
  readonly silentMs: number | undefined;
  readonly delayMs: number;
  /** The delay of each duplicate, in milliseconds. */
  readonly copiesAfterMs: readonly number[];
  readonly disconnects: boolean;
}

export interface TopicAndSubscription {
  /** Full name, with its partition. */
  readonly topic: string;
  readonly subscription: string;
}

export class BrokerFaults {
  #injections: readonly FaultInjection[] = [];

  /** Whether no fault injection is active. */
  get none(): boolean {
    return this.#injections.length === 0;
  }

  /** @param fullName Resolves a topic name to its full form. @throws ConfigurationError */
  inject(options: FaultOptions, fullName: (name: string) => string): InjectedFaults {
    const resolved = resolveFaults(options);
    const injection = new FaultInjection({ ...resolved, topics: resolved.topics?.map(fullName) });
    this.#injections = [...this.#injections, injection];
    return {
      counts: injection.countByFault,
      end: () => {
        this.#injections = this.#injections.filter((other) => other !== injection);
      },
    };
  }

  /** Returns undefined if no fault applies. */
  drawDeliveryFaults({ topic, subscription }: TopicAndSubscription): DeliveryFaults | undefined {
    let delayMs = 0;
    let disconnects = false;
    const copiesAfterMs: number[] = [];
    for (const injection of this.#injections) {
      if (!injection.appliesTo(topic, subscription)) continue;
      const silentMs = injection.rollFaultDurationMs('drop');
      if (silentMs !== undefined) return { silentMs, delayMs: 0, copiesAfterMs: [], disconnects: false };
      delayMs += injection.rollFaultDurationMs('delay') ?? 0;
      const copy = injection.rollFaultDurationMs('duplicate');
      if (copy !== undefined) copiesAfterMs.push(copy);
      if (!disconnects) disconnects = injection.rollFaultDurationMs('disconnect') !== undefined;
    }
    if (delayMs === 0 && !disconnects && copiesAfterMs.length === 0) return undefined;
    return { silentMs: undefined, delayMs, copiesAfterMs, disconnects };
  }

  /** Returns the delay of an ack receipt, in milliseconds. */
  drawReceiptDelay({ topic, subscription }: TopicAndSubscription): number {
    let lateMs = 0;
    for (const injection of this.#injections) {
      if (injection.appliesTo(topic, subscription)) lateMs += injection.rollFaultDurationMs('slowAcknowledge') ?? 0;
    }
    return lateMs;
  }

  /**
   * Decides whether a publish fails, and whether before or after the message is stored.
   * @param topic The full name, with or without a partition suffix.
   */
  drawPublishFault(topic: string): 'before' | 'after' | undefined {
    for (const injection of this.#injections) {
      const when = injection.appliesTo(topic) ? injection.rollPublishFault() : undefined;
      if (when !== undefined) return when;
    }
    return undefined;
  }
}

/** Creates the error for a simulated connection loss. */
export function injectedConnectionLoss(what: string): TransportError {
  return new TransportError('CONNECTION_LOST', `${what}: simulated connection loss`, { retriable: true });
}

class FaultInjection {
  readonly countByFault: Record<FaultName, number>;
  readonly #options: ResolvedFaults;
  readonly #random: () => number;

  constructor(options: ResolvedFaults) {
    this.#options = options;
    this.#random = seededRandom(options.seed);
    this.countByFault = Object.fromEntries(FAULT_NAMES.map((name) => [name, 0])) as Record<FaultName, number>;
  }

  /** @param subscription undefined for a publish */
  appliesTo(topic: string, subscription?: string): boolean {
    const { topics, subscriptions } = this.#options;
    if (topics !== undefined && !topics.includes(topic) && !topics.includes(withoutPartition(topic))) return false;
    return subscription === undefined || subscriptions === undefined || subscriptions.includes(subscription);
  }

  /** Returns the fault's duration in milliseconds (0 if it has none), or undefined if it does not occur this time. */
  rollFaultDurationMs(name: FaultName): number | undefined {
    const fault = this.#options.faults.get(name);
    if (fault === undefined || !this.#shouldInject(name, fault)) return undefined;
    const [least, most] = fault.durationRangeMs;
    return least + Math.floor(this.#random() * (most - least + 1));
  }

  rollPublishFault(): 'before' | 'after' | undefined {
    const fault = this.#options.faults.get('failPublish');
    if (fault === undefined || !this.#shouldInject('failPublish', fault)) return undefined;
    const stored = fault.storesFailedPublish ?? this.#random() < 0.5;
    return stored ? 'after' : 'before';
  }

  #shouldInject(name: FaultName, { probability, maxOccurrences }: ResolvedFault): boolean {
    if (this.countByFault[name] >= maxOccurrences || this.#random() >= probability) return false;
    this.countByFault[name]++;
    return true;
  }
}

/** Mulberry32, a small generator that gives the same sequence on every platform. */
function seededRandom(seed: number): () => number {
  let state = seed >>> 0;
  return () => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  };
}
