// Keeps the messages for one topic in order while their `aroundPublish` hooks run together. A message passes from one
// plugin to the next, and to the transport, only after the message before it.
import { PulseworkError } from '../../core/base/errors.js';
import { Alarm } from '../../core/base/async/timers.js';
import type { EncodedMessage } from '../../core/message/message.js';
import type { Clock } from '../../ports/clock.js';
import type { PublishRequest } from '../../ports/plugin.js';
import { worstFailure, type PublishFailure } from '../base/publish-failure.js';
import type { HookLockDetector } from './hook-lock-detector.js';
import { shareProducer } from './send-rounds.js';

type SendResult = Promise<PublishFailure | undefined>;

/** The place of one message in its line. */
export interface PublishTurn {
  /** Calls `proceed` once the earlier messages have left the plugin with this index. Rejects if postponed. */
  readonly pass: (plugin: number, proceed: () => Promise<void>) => Promise<void>;
  /** Waits for the calls of `pass`, which a hook need not await. */
  passed(): Promise<void>;
  send(request: PublishRequest, send: () => SendResult): SendResult;
  /** Call when its hooks have ended. @returns false if the message is postponed, and must be published again. */
  leave(): boolean;
}

interface Waiter {
  readonly proceed: () => void;
  readonly reject: (error: Error) => void;
}

/** The exit of one plugin. */
interface Gate {
  nextPlace: number;
  readonly waiterByPlace: Map<number, Waiter>;
}

/** Consecutive messages with one producer, which keeps their order. */
interface ProducerRun {
  readonly message: EncodedMessage;
  /** The result of the run before it. */
  readonly earlier: SendResult | undefined;
  readonly results: SendResult[];
}

export class PublishLine {
  readonly #gateByPlugin: Map<number, Gate> = new Map();
  /** A plugin can change the topic. */
  readonly #runByTopic: Map<string, ProducerRun> = new Map();
  /** A hook that waits in `next` may hold a lock that the earlier message needs. */
  readonly #giveWayAlarm: Alarm;
  readonly #locks: HookLockDetector;
  readonly #startedMs: number;
  #length = 0;
  #sentCount = 0;
  #waiterCount = 0;
  #firstPostponedPlace = Infinity;

  constructor(clock: Clock, locks: HookLockDetector) {
    this.#locks = locks;
    this.#startedMs = clock.elapsedMs();
    this.#giveWayAlarm = new Alarm(clock, () => {
      locks.onGaveWay();
      this.#postponeFrom(this.#sentCount + 1);
    });
  }

  join(): PublishTurn {
    const place = this.#length++;
    const passes: Promise<void>[] = [];
    let isSent = false;
    return {
      pass: (plugin, proceed) => {
        const passing = this.#pass(place, plugin, proceed);
        passes.push(passing);
        return passing;
      },
      passed: async () => {
        for (const passing of passes) if (!isSent) await passing;
      },
      send: (request, send) => {
        isSent = true;
        this.#sentCount++;
        return this.#send(request, send);
      },
      leave: () => {
        if (isSent) return true;
        if (place >= this.#firstPostponedPlace) return false;
        this.#postponeFrom(place);
        return true;
      },
    };
  }

  #pass(place: number, plugin: number, proceed: () => Promise<void>): Promise<void> {
    this.#locks.onNext(this.#startedMs);
    if (place >= this.#firstPostponedPlace) return Promise.reject(postponedError());
    const gate = this.#gateByPlugin.get(plugin) ?? { nextPlace: 0, waiterByPlace: new Map<number, Waiter>() };
    this.#gateByPlugin.set(plugin, gate);
    // A callback of its own promise runs in the asynchronous context of this message's hook.
    const passing = new Promise<void>((resolve, reject) => {
      gate.waiterByPlace.set(place, { proceed: resolve, reject });
    }).then(proceed);
    this.#waiterCount++;
    this.#release(gate);
    return passing;
  }

  #release(gate: Gate): void {
    for (let next = gate.waiterByPlace.get(gate.nextPlace); next; next = gate.waiterByPlace.get(gate.nextPlace)) {
      gate.waiterByPlace.delete(gate.nextPlace++);
      this.#waiterCount--;
      this.#giveWayAlarm.cancel();
      next.proceed();
    }
    if (this.#waiterCount > 0) this.#giveWayAlarm.ensureSet(this.#locks.maxWaitMs);
  }

  #postponeFrom(first: number): void {
    this.#firstPostponedPlace = Math.min(this.#firstPostponedPlace, first);
    for (const { waiterByPlace } of this.#gateByPlugin.values()) {
      for (const [place, { reject }] of waiterByPlace) {
        if (place < first) continue;
        waiterByPlace.delete(place);
        this.#waiterCount--;
        reject(postponedError());
      }
    }
    if (this.#waiterCount === 0) this.#giveWayAlarm.cancel();
  }

  /** A message with other producer settings waits for the receipts of the messages before it. */
  #send({ topic, message }: PublishRequest, send: () => SendResult): SendResult {
    let run = this.#runByTopic.get(topic);
    if (run === undefined || !shareProducer(run.message, message)) {
      run = { message, earlier: run && Promise.all(run.results).then(worstFailure), results: [] };
      this.#runByTopic.set(topic, run);
    }
    const result = run.earlier?.then((failure) => failure ?? send()) ?? send();
    run.results.push(result);
    return result;
  }
}

function postponedError(): PulseworkError {
  return new PulseworkError(
    'DELIVERY_PUT_OFF',
    'the publish was postponed because an earlier message for its topic must be sent first',
  );
}
