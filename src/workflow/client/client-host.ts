// The services behind `WorkflowClient`. A worker has them too; `StandaloneClientHost` provides them without a worker.
import type { WorkflowKey, WorkflowStore, WorkflowStoreCapabilities } from '../../ports/workflow-store.js';
import { TimedCalls } from '../../runtime/base/timed-calls.js';
import type { ExtensionContext, RuntimeExtension } from '../../runtime/extension.js';
import { internalsOf, type Runtime } from '../../runtime/runtime.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';
import { withPayloadCodec } from '../records/encoded-store.js';
import { WorkflowEndNotifier } from './workflow-end-notifier.js';
import { WAKE_UP_TIME } from '../records/barrier-event.js';
import { randomSeed } from '../events/workflow-ids.js';
import { historyLimitsFor } from '../records/history-limits.js';
import { openStore } from '../base/open-store.js';
import type { ActivationDependencies } from '../base/activation-dependencies.js';
import { DirectEventWriter } from '../intake/direct-event-writer.js';
import type { IntakeDependencies } from '../intake/event-intake.js';
import { BarrierPublisher } from './barrier-publisher.js';
import { ProgressFeed } from '../reporting/progress-feed.js';
import { WorkflowTelemetry } from '../reporting/workflow-telemetry.js';
import { DEFAULT_WORKFLOWS_OPTIONS } from '../base/workflows-options.js';

export interface ClientHost extends IntakeDependencies, Pick<ActivationDependencies, 'names' | 'changes'> {
  /** The source of ids and seeds. */
  readonly idRandom: () => number;
  readonly endNotifier: WorkflowEndNotifier;
  readonly directEventWriter: DirectEventWriter;
  readonly scanIntervalMs: number;
  readonly retentionMs: number;
}

/** Opens the store, which then closes with the runtime. */
export async function connectClientHost(
  runtime: Runtime,
  store: WorkflowStore,
  declared: readonly DeclaredWorkflow[],
): Promise<ClientHost> {
  const withStoreTime = await openStore(runtime, store, declared);
  const { addExtension } = internalsOf(runtime);
  let host: StandaloneClientHost | undefined;
  await addExtension((context) => (host = new StandaloneClientHost(store, declared, withStoreTime(context)))).catch(
    async (error: unknown) => {
      if (host === undefined) await Promise.allSettled([store.close()]);
      throw error;
    },
  );
  return host as StandaloneClientHost;
}

export class StandaloneClientHost implements ClientHost, RuntimeExtension {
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
  readonly endNotifier: WorkflowEndNotifier;
  readonly directEventWriter: DirectEventWriter;
  readonly outgoing: ActivationDependencies['outgoing'];
  readonly #store: WorkflowStore;
  readonly #declaredWorkflows: readonly DeclaredWorkflow[];
  readonly #timedStoreCalls: TimedCalls;
  readonly #barrierPublisher: BarrierPublisher;
  readonly #pendingSends: Set<Promise<unknown>> = new Set();

  constructor(store: WorkflowStore, declaredWorkflows: readonly DeclaredWorkflow[], context: ExtensionContext) {
    const { clock, logger, environment, callTimeoutMs, transport } = context.options;
    this.clock = clock;
    this.logger = logger;
    this.changes = store.changes;
    this.idRandom = environment.randomForIds;
    this.names = [...new Set(declaredWorkflows.map(({ name }) => name))];
    this.storeName = store.name;
    this.capabilities = store.capabilities ?? {};
    this.telemetry = new WorkflowTelemetry(context.telemetry);
    this.feed = new ProgressFeed(this.telemetry);
    this.endNotifier = new WorkflowEndNotifier(store.changes);
    this.directEventWriter = new DirectEventWriter(this, context.publishers);
    const { audience } = context.publishers;
    this.outgoing = { clock, audience, fullName: context.fullName, maxMessageBytes: () => transport.maxMessageBytes };
    const { maxLoadedBytes } = historyLimitsFor(environment.heapLimitBytes());
    this.#store = withPayloadCodec(store, context.options.workflowCodec, undefined, maxLoadedBytes);
    this.#declaredWorkflows = declaredWorkflows.toSorted((a, b) => b.options.version - a.options.version);
    this.#timedStoreCalls = new TimedCalls(clock, callTimeoutMs, context.stalls);
    this.#barrierPublisher = new BarrierPublisher(context, `client-${this.newSeed()}`);
  }

  readonly start = (): void => undefined;
  readonly interrupt = (): void => undefined;

  /** Without its wake-up, a workflow would wait for the next scan. */
  async drain(): Promise<void> {
    await Promise.allSettled(this.#pendingSends);
  }

  async close(): Promise<void> {
    this.feed.close();
    this.endNotifier.close();
    this.#barrierPublisher.close();
    await this.storeOnce('closing the workflow store', (store) => store.close()).finally(() => this.destroy());
  }

  destroy(): void {
    this.#timedStoreCalls.close();
  }

  /** A client reports store errors to its caller, so they are not stalls. */
  store<T>(what: string, call: (store: WorkflowStore) => Promise<T>): Promise<T> {
    return this.storeOnce(what, call);
  }

  storeOnce<T>(what: string, call: (store: WorkflowStore) => Promise<T>): Promise<T> {
    return this.#timedStoreCalls.run(what, () => call(this.#store), `the workflow store ${this.#store.name}`);
  }

  versions(name: string): readonly DeclaredWorkflow[] {
    return this.#declaredWorkflows.filter((workflow) => workflow.name === name);
  }

  newSeed(): string {
    return randomSeed(this.idRandom);
  }

  wake(key: WorkflowKey): void {
    const sending: Promise<unknown> = this.#barrierPublisher
      .send(key, WAKE_UP_TIME)
      .finally(() => this.#pendingSends.delete(sending));
    this.#pendingSends.add(sending);
  }

  dispatch(key: WorkflowKey): void {
    this.wake(key);
  }
}
