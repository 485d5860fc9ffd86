// Runs one handler on the subscription `billing` and records its runs.
import { fixedBackoff } from '../../../core/outcome/backoff.js';
import type { Delivery } from '../../../core/handler/delivery.js';
import { defineHandler, type HandlerOptions } from '../../../core/handler/handler-definition.js';
import type { EncodedMessage } from '../../../core/message/message.js';
import type { SubscriptionType } from '../../../core/message/subscription-spec.js';
import { success, type Outcome } from '../../../core/outcome/outcome.js';
import type { Transport } from '../../../ports/transport.js';
import { Runtime } from '../../../handlers/runtime.js';
import type { ConformanceWorld } from './conformance-world.js';
import { expectEqual, expectTrue } from './expectations.js';

export const TEST_SUBSCRIPTION_NAME = 'billing';

const SILENT_LOGGER = { debug: () => undefined, info: () => undefined, warn: () => undefined, error: () => undefined };

export interface HandlerSpyOptions extends HandlerOptions {
  /** @default a new client */
  readonly transport?: Transport | undefined;
}

/** The handler function that a case supplies. */
export type TestHandlerFunction = (delivery: Delivery) => Outcome | Promise<Outcome>;

/** Starts a runtime with one handler on `topic`. The default is at most three attempts, 100 ms apart. */
export async function startHandler(
  world: ConformanceWorld,
  topic: string,
  handle: TestHandlerFunction,
  { transport, ...options }: HandlerSpyOptions = {},
): Promise<Runtime> {
  const redelivery = { maxDeliveries: 3, backoff: fixedBackoff(100) };
  const starting = Runtime.start({
    transport: transport ?? (await world.newTransport()),
    clock: world.clock,
    logger: SILENT_LOGGER,
    random: () => 0.5,
    handlers: [
      defineHandler({
        name: 'billing',
        source: topic,
        subscription: TEST_SUBSCRIPTION_NAME,
        redelivery,
        ordering: 'none',
        ...options,
        handle,
      }),
    ],
  });
  return world.closeAtEnd(await world.until(starting, 'the start of the runtime'));
}

export async function drainRuntime(world: ConformanceWorld, runtime: Runtime): Promise<void> {
  await world.until(runtime.drain({ deadlineMs: Math.floor(world.timeoutMs * 0.75) }), 'runtime shutdown');
}

/** Asserts that the subscription has no unacknowledged messages. */
export async function expectNoUnackedMessages(
  world: ConformanceWorld,
  topic: string,
  options: { readonly type?: SubscriptionType | undefined } = {},
): Promise<void> {
  const type = options.type ?? 'shared';
  const subscription = await world.subscribe(topic, { subscription: TEST_SUBSCRIPTION_NAME, type });
  await subscription.expectQuiet();
}

/** A message whose payload is `value` as JSON, which is what handlers read by default. */
export function jsonMessage(value: unknown, more: Partial<EncodedMessage> = {}): Partial<EncodedMessage> {
  return { payload: new TextEncoder().encode(JSON.stringify(value)), ...more };
}

/** One run of a handler. */
export interface RecordedHandlerRun {
  /** Payload and attempt: `a2` is the second attempt of "a". */
  readonly payloadAndAttempt: string;
  readonly startedAtMs: number;
  readonly delivery: Delivery;
}

export class HandlerSpy {
  readonly runs: RecordedHandlerRun[] = [];
  readonly #world: ConformanceWorld;
  readonly #handlerFunction: TestHandlerFunction;
  #runtime: Runtime | undefined;

  private constructor(world: ConformanceWorld, handlerFunction: TestHandlerFunction) {
    this.#world = world;
    this.#handlerFunction = handlerFunction;
  }

  /** Payloads must be strings or numbers. @param outcomeOf By default, every run succeeds. */
  static async start(
    world: ConformanceWorld,
    topic: string,
    options: HandlerSpyOptions = {},
    outcomeOf: TestHandlerFunction = () => success(),
  ): Promise<HandlerSpy> {
    const watched = new HandlerSpy(world, outcomeOf);
    watched.#runtime = await startHandler(world, topic, (delivery) => watched.#recordAndHandle(delivery), options);
    return watched;
  }

  /** The names of the runs, in order. */
  get runLabels(): readonly string[] {
    return this.runs.map(({ payloadAndAttempt }) => payloadAndAttempt);
  }

  /** Deliveries that wait for a due time. */
  get delayedMessageCount(): number {
    const [health] = this.#runtime?.health() ?? [];
    return (health?.held ?? 0) + (health?.kept ?? 0);
  }

  /** Returns the start time of the named run. */
  runStartMsOf(name: string): number {
    return this.runs.find((run) => run.payloadAndAttempt === name)?.startedAtMs ?? Number.NaN;
  }

  /** Waits for the named runs, in any order. Other runs are ignored. */
  async waitForRuns(...names: readonly string[]): Promise<void> {
    const came = (): boolean => names.every((name) => this.runLabels.includes(name));
    await this.#world.eventually(came, `the runs ${names.join(', ')}`);
  }

  /** Asserts that exactly these runs happened, in any order. */
  expectRuns(...names: readonly string[]): void {
    expectEqual([...this.runLabels].sort(), [...names].sort(), 'the runs');
  }

  /** Asserts that at least `minMs` passed between the starts of two runs. */
  expectMinDelayBetweenRuns(earlier: string, later: string, minMs: number): void {
    const waitedMs = this.runStartMsOf(later) - this.runStartMsOf(earlier);
    const expected = minMs.toLocaleString('en-US');
    expectTrue(waitedMs >= minMs, `the handler ran again after ${waitedMs} ms, expected at least ${expected} ms`);
  }

  async drain(): Promise<void> {
    if (this.#runtime !== undefined) await drainRuntime(this.#world, this.#runtime);
  }

  /** Waits for the named runs, then shuts the runtime down. */
  async drainAfterRuns(...names: readonly string[]): Promise<void> {
    await this.waitForRuns(...names);
    await this.drain();
  }

  #recordAndHandle(delivery: Delivery): Outcome | Promise<Outcome> {
    const name = `${String(delivery.payload)}${delivery.attempt}`;
    this.runs.push({ payloadAndAttempt: name, startedAtMs: this.#world.clock.now(), delivery });
    return this.#handlerFunction(delivery);
  }
}
