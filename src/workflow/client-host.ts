// The services behind `WorkflowClient`. A worker has them too; `ClientMachine` provides them without a worker.
import type { WorkflowKey, WorkflowStore, WorkflowStoreCapabilities } from '../ports/workflow-store.js';
import { PortCalls } from '../runtime/base/port-calls.js';
import type { ExtensionContext, RuntimeExtension } from '../runtime/extension.js';
import { internalsOf, type Runtime } from '../runtime/runtime.js';
import type { DeclaredWorkflow } from './define/planned-workflow.js';
import { encodedStore } from './encoded-store.js';
import { EndWatchers } from './end-watchers.js';
import { WAKE_ONLY } from './events/marker-event.js';
import { randomSeed } from './events/workflow-ids.js';
import { openStore } from './open-store.js';
import type { ActivationParts } from './worker/activation-parts.js';
import { DirectEvents } from './worker/direct-events.js';
import type { IntakeParts } from './worker/event-intake.js';
import { MarkerPublisher } from './worker/marker-publisher.js';
import { ProgressFeed } from './worker/progress-feed.js';
import { WorkflowTelemetry } from './worker/workflow-telemetry.js';
import { DEFAULT_WORKFLOWS_OPTIONS } from './workflows-options.js';

export interface ClientHost extends IntakeParts, Pick<ActivationParts, 'names' | 'changes'> {
  /** The source of ids and seeds. */
  readonly idRandom: () => number;
  readonly capabilities: WorkflowStoreCapabilities;
  readonly ends: EndWatchers;
  readonly directEvents: DirectEvents;
  readonly scanIntervalMs: number;
  readonly retentionMs: number;
}

/** Opens the store, which then closes with the runtime. */
export async function connectClientHost(
  runtime: Runtime,
  store: WorkflowStore,
  declared: readonly DeclaredWorkflow[],
): Promise<ClientHost> {
  const withStoreTime = await openStore(runtime, store);
  const { extend } = internalsOf(runtime);
  let host: ClientMachine | undefined;
  await extend((context) => (host = new ClientMachine(store, declared, withStoreTime(context)))).catch(
    async (error: unknown) => {
      if (host === undefined) await Promise.allSettled([store.close()]);
      throw error;
    },
  );
  return host as ClientMachine;
}

export class ClientMachine implements ClientHost, RuntimeExtension {
  readonly handlers: RuntimeExtension['handlers'] = [];
  readonly scanIntervalMs: number = DEFAULT_WORKFLOWS_OPTIONS.scanIntervalMs;
  readonly retentionMs: number = DEFAULT_WORKFLOWS_OPTIONS.retentionMs;
  readonly clock: ClientHost['clock'];
  readonly logger: ClientHost['logger'];
  readonly changes: ClientHost['changes'];
  readonly idRandom: () => number;
  readonly names: readonly string[];
  readonly storeName: string;
  readonly capabilities: WorkflowStoreCapabilities;
  readonly telemetry: WorkflowTelemetry;
  readonly feed: ProgressFeed;
  readonly ends: EndWatchers;
  readonly directEvents: DirectEvents;
  readonly outgoing: ActivationParts['outgoing'];
  readonly #store: WorkflowStore;
  readonly #declared: readonly DeclaredWorkflow[];
  readonly #calls: PortCalls;
  readonly #markers: MarkerPublisher;
  readonly #sending: Set<Promise<unknown>> = new Set();

  constructor(store: WorkflowStore, declared: readonly DeclaredWorkflow[], context: ExtensionContext) {
    const { clock, logger, environment, callTimeoutMs, transport } = context.options;
    this.clock = clock;
    this.logger = logger;
    this.changes = store.changes;
    this.idRandom = environment.idRandom;
    this.names = [...new Set(declared.map(({ name }) => name))];
    this.storeName = store.name;
    this.capabilities = store.capabilities ?? {};
    this.telemetry = new WorkflowTelemetry(context.telemetry);
    this.feed = new ProgressFeed(this.telemetry);
    this.ends = new EndWatchers(store.changes);
    this.directEvents = new DirectEvents(this, context.publishers);
    const { audience } = context.publishers;
    this.outgoing = { clock, audience, fullName: context.fullName, maxMessageBytes: () => transport.maxMessageBytes };
    this.#store = encodedStore(store, context.options.workflowCodec);
    this.#declared = declared.toSorted((a, b) => b.options.version - a.options.version);
    this.#calls = new PortCalls(clock, callTimeoutMs, context.stalls);
    this.#markers = new MarkerPublisher(context, `client-${this.newSeed()}`);
  }

  readonly start = (): void => undefined;
  readonly interrupt = (): void => undefined;

  /** Without its wake-up, a workflow would wait for the next scan. */
  async drain(): Promise<void> {
    await Promise.allSettled(this.#sending);
  }

  async close(): Promise<void> {
    this.feed.close();
    this.ends.close();
    this.#markers.close();
    await this.storeOnce('closing the workflow store', (store) => store.close()).finally(() => this.destroy());
  }

  destroy(): void {
    this.#calls.close();
  }

  /** A client reports store errors to its caller, so they are not stalls. */
  store<T>(what: string, call: (store: WorkflowStore) => Promise<T>): Promise<T> {
    return this.storeOnce(what, call);
  }

  storeOnce<T>(what: string, call: (store: WorkflowStore) => Promise<T>): Promise<T> {
    return this.#calls.run(what, () => call(this.#store), `the workflow store ${this.#store.name}`);
  }

  versions(name: string): readonly DeclaredWorkflow[] {
    return this.#declared.filter((workflow) => workflow.name === name);
  }

  newSeed(): string {
    return randomSeed(this.idRandom);
  }

  wake(key: WorkflowKey): void {
    const sending: Promise<unknown> = this.#markers.send(key, WAKE_ONLY).finally(() => this.#sending.delete(sending));
    this.#sending.add(sending);
  }

  dispatch(key: WorkflowKey): void {
    this.wake(key);
  }
}
