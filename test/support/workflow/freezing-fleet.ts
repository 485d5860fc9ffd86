// Workers in virtual time that can freeze. A frozen worker keeps its connections, and with them its share of the messages.
import { PulseworkError, Runtime, TransportError, type Clock, type LogFields } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { WorkflowClient, Workflows, memoryWorkflowStore, type WorkflowsOptions } from 'pulsework/workflow';
import { onTestFinished } from 'vitest';
import { WORKFLOW_STORE_METHODS } from '../../../src/ports/workflow/workflow-store.js';
import { interceptMethods } from '../../../src/testing/faults/intercept-methods.js';
import { overrideSubscription } from '../../../src/testing/faults/override-subscription.js';
import { storeWith } from './store-with.js';

const ignore = (): void => undefined;

/** Holds back the timers and the store calls of one process. */
class Gate {
  #held: (() => void)[] | undefined;

  close(): void {
    this.#held ??= [];
  }

  open(): void {
    const held = this.#held ?? [];
    this.#held = undefined;
    for (const run of held) run();
  }

  pass(run: () => void): void {
    if (this.#held === undefined) run();
    else this.#held.push(run);
  }

  passed(): Promise<void> {
    return new Promise((resolve) => this.pass(resolve));
  }
}

export interface FreezingWorker {
  readonly workflows: Workflows;
  freeze(): void;
  thaw(): void;
  crash(): void;
  stop(): Promise<unknown>;
}

export class FreezingFleet {
  readonly clock = new FakeClock();
  readonly broker = new EmbeddedBroker({ clock: this.clock });
  readonly store = memoryWorkflowStore();
  readonly warnings: { message: string; fields: LogFields | undefined }[] = [];
  isStoreDown = false;
  /** False imitates the official client. */
  hasPositions = true;
  /** How long a statement takes that stores an event of this kind. */
  readonly appendMsByKind = new Map<string, number>();
  #endBrokerOutage: (() => void) | undefined;

  async startWorker(definitions: WorkflowsOptions['definitions'], options: Partial<WorkflowsOptions> = {}) {
    const { runtime, store, gate, crash } = await this.#startProcess();
    const workflows = await Workflows.start({ ...options, runtime, store, definitions });
    const stop = () => runtime.drain();
    return { workflows, freeze: () => gate.close(), thaw: () => gate.open(), crash, stop } satisfies FreezingWorker;
  }

  async connectClient(contracts: Parameters<typeof WorkflowClient.connect>[0]['contracts']): Promise<WorkflowClient> {
    const { runtime, store } = await this.#startProcess();
    return WorkflowClient.connect({ runtime, store, contracts });
  }

  get isBrokerDown(): boolean {
    return this.#endBrokerOutage !== undefined;
  }

  setBrokerDown(isDown: boolean): void {
    this.#endBrokerOutage?.();
    this.#endBrokerOutage = undefined;
    if (!isDown) return;
    const faults = this.broker.inject({ failPublish: { stored: false } });
    this.#endBrokerOutage = () => faults.end();
    this.broker.restart();
  }

  async publish(topic: string, payload: unknown, key: string, deliverAtMs?: number): Promise<void> {
    await this.broker.publish(topic, {
      payload: Buffer.from(JSON.stringify(payload)),
      key,
      properties: {},
      deliverAtMs,
    });
  }

  async #startProcess() {
    const gate = new Gate();
    const clock: Clock = {
      now: () => this.clock.now(),
      elapsedMs: () => this.clock.elapsedMs(),
      setTimer: (delayMs, run) => {
        let isCancelled = false;
        const runUnlessCancelled = (): void => {
          if (!isCancelled) run();
        };
        const timer = this.clock.setTimer(delayMs, () => gate.pass(runUnlessCancelled));
        return {
          cancel() {
            isCancelled = true;
            timer.cancel();
          },
        };
      },
      nextTurn: (run) => this.clock.nextTurn(() => gate.pass(run)),
    };
    const transport = this.#connect(clock);
    const warn = (message: string, fields?: LogFields): void => void this.warnings.push({ message, fields });
    const logger = { debug: ignore, info: ignore, warn, error: warn };
    const runtime = await Runtime.start({ transport, handlers: [], logger });
    const crash = (): void => {
      gate.close();
      transport.destroy();
    };
    onTestFinished(crash);
    return { runtime, store: this.#storeBehind(gate), gate, crash };
  }

  #connect(clock: Clock) {
    const connectUnlessDown = (method: string, call: () => unknown): unknown => {
      if (!this.isBrokerDown || (method !== 'subscribe' && method !== 'producer')) return call();
      throw new TransportError('CONNECTION_LOST', 'the broker is down', { retriable: true, sent: false });
    };
    const transport = embedded({ broker: interceptMethods(this.broker, connectUnlessDown, { clock }) });
    if (this.hasPositions) return transport;
    const subscribe = transport.subscribe.bind(transport);
    return Object.assign(transport, {
      subscribe: async (spec: Parameters<typeof subscribe>[0]) =>
        overrideSubscription(await subscribe(spec), { fetchPositions: async () => undefined }),
    });
  }

  #storeBehind(gate: Gate) {
    const guarded =
      (name: (typeof WORKFLOW_STORE_METHODS)[number]) =>
      async (...args: unknown[]): Promise<unknown> => {
        await gate.passed();
        if (this.isStoreDown) throw new PulseworkError('STORE_UNREACHABLE', 'the database is down');
        const delayMs = name === 'append' ? this.appendMsByKind.get((args[1] as { kind: string }).kind) : undefined;
        if (delayMs !== undefined) await new Promise<void>((resolve) => this.clock.setTimer(delayMs, resolve));
        const answer: unknown = await Reflect.apply(this.store[name], this.store, args);
        await gate.passed();
        return answer;
      };
    const methods = Object.fromEntries(WORKFLOW_STORE_METHODS.map((name) => [name, guarded(name)]));
    return storeWith(this.store, { ...methods, close: async () => undefined });
  }
}
