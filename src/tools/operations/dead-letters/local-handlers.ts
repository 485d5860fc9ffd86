// Runs the application's handlers on dead letters. The runtime is an ordinary one, but its subscriptions are feeds, so it
// never joins the real subscriptions or disturbs their workers.
import { PulseworkError, TransportError } from '../../../core/base/errors.js';
import type { HandlerDefinition } from '../../../core/handler/handler-definition.js';
import type { Plugin } from '../../../ports/plugin.js';
import type { Publisher, PublisherRequest, Transport } from '../../../ports/transport.js';
import { encodingContextOf } from '../../../handlers/base/payload-encoder.js';
import { hasOutboxTraceSource, setOutboxTraceSource } from '../../../handlers/effects/outbox-tracing.js';
import { resolveClassHandlers, type ResolvedClass } from '../../../handlers/invoke/class-instances.js';
import { createEncodingContext } from '../../../handlers/plan/encoding-context.js';
import { normalizeResolver } from '../../../handlers/plan/handler-resolver.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import type { RuntimeOptions } from '../../../handlers/plan/runtime-options.js';
import { scopePeersOf } from '../../../handlers/plan/scope-use.js';
import { planStart, type StartPlan } from '../../../handlers/plan/start-checks.js';
import { RuntimeRef } from '../../../handlers/runtime-ref.js';
import { Runtime } from '../../../handlers/runtime.js';
import type { WorkflowClient } from '../../../workflow/client/workflow-client.js';
import type { Workflows } from '../../../workflow/workflows.js';
import { runtimeOptionsOf, type PulseworkConfig } from '../config.js';
import { bindRuntimeAndWorkflowsRefs } from '../references.js';
import { WorkflowHandlers } from '../workflow-handlers.js';
import { RedriveSubscription } from './redrive-subscription.js';
import type { HandlerOperation } from './handler-operation.js';
import { TerminatedTopicWatch } from './terminated-topic-watch.js';

interface PreparedHandlers {
  readonly handlers: readonly HandlerDefinition[];
  readonly resolvedClasses: readonly ResolvedClass[];
}

const MESSAGE_HOOKS = [
  'onReceive',
  'aroundHandler',
  'onCreate',
  'aroundPublish',
  'onSettled',
  'onDeadLettered',
] as const;

/** Marks a handler that a running worker knows, but has not set up. */
export const RUNS_ELSEWHERE: unique symbol = Symbol('pulsework.runs-elsewhere');
export const RUNS_ELSEWHERE_REASON: string =
  'the "only" option leaves the handler to other processes; use the pulsework command or "pulsework dashboard"';

export function runsElsewhere({ definition }: HandlerPlan): boolean {
  return Reflect.get(definition, RUNS_ELSEWHERE) === true;
}

export class LocalHandlers {
  readonly #config: PulseworkConfig;
  readonly #options: RuntimeOptions;
  readonly #workflows: WorkflowHandlers;
  readonly #scan: HandlerOperation;
  readonly #maxDeliveries: number | undefined;
  /** By handler name. */
  readonly #subscriptionByHandler: Map<string, RedriveSubscription> = new Map();
  readonly #terminatedTopics: TerminatedTopicWatch = new TerminatedTopicWatch();
  #runtime: Runtime | undefined;
  #runtimeClosedPromise: Promise<void> | undefined;
  #isStopping = false;

  constructor(
    config: PulseworkConfig,
    transport: Transport,
    scan: HandlerOperation,
    maxDeliveries: number | undefined,
  ) {
    this.#config = config;
    this.#options = runtimeOptionsOf(config, transport);
    this.#workflows = new WorkflowHandlers(config.workflows, config.workflowCodec);
    this.#scan = scan;
    this.#maxDeliveries = maxDeliveries;
  }

  /** Returns the reason if the handler cannot run in this process. */
  reasonCannotRun(plan: HandlerPlan): string | undefined {
    if (runsElsewhere(plan)) return RUNS_ELSEWHERE_REASON;
    if (this.#workflows.store?.name !== 'memory' || !this.#workflows.has(plan.name)) return undefined;
    return 'the workflow store is in memory, so a worker might never see the event; redrive via "source"';
  }

  /** Starts the handlers and their plugins. Do not call concurrently. */
  async ensureStarted(): Promise<Runtime> {
    return this.#runtime ?? this.#start();
  }

  /** Starts the handlers on first use, and waits until this one can take a letter. Do not call concurrently. */
  async waitForIdleSubscription({ name }: HandlerPlan): Promise<RedriveSubscription> {
    const runtime = await this.ensureStarted();
    if (this.#workflows.has(name) && !this.#isStopping) await this.#workflows.connect(runtime, this.#options.resolve);
    const feed = this.#getOrCreateSubscription(name);
    await feed.whenEmpty();
    return feed;
  }

  /** Opens the workflow store until the handlers stop. */
  async workflowClient(): Promise<WorkflowClient> {
    return this.#workflows.connect(await this.ensureStarted(), this.#options.resolve);
  }

  /** Lets running handlers finish. Letters that wait for a retry stay in their queue. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    this.#scan.signal.removeEventListener('abort', this.#onAbort);
    await this.#runtime?.drain();
    await this.#runtimeClosedPromise;
  }

  readonly #onAbort = (): void => void this.stop();

  #getOrCreateSubscription(handler: string): RedriveSubscription {
    return this.#subscriptionByHandler.getOrInsertComputed(
      handler,
      () => new RedriveSubscription((error) => this.#scan.fail(error)),
    );
  }

  async #start(): Promise<Runtime> {
    const { transport, outbox, telemetry, plugins = [] } = this.#options;
    // The runtime below does not relay the outbox, but its handlers must add the same messages as in a worker.
    if (outbox !== undefined && encodingContextOf(outbox) === undefined) {
      createEncodingContext(planStart(this.#options));
    }
    if (outbox !== undefined && telemetry !== undefined && !hasOutboxTraceSource(outbox.store)) {
      setOutboxTraceSource(outbox.store, () => telemetry.contextOf?.({}));
    }
    const scan = this.#scan;
    const observer: Plugin = {
      name: 'pulsework-redrive',
      onSettled: (report) => this.#getOrCreateSubscription(report.handler).recordSettlement(report),
    };
    const reference = new RuntimeRef();
    await bindRuntimeAndWorkflowsRefs(this.#config, {
      runtime: () => reference.get(),
      // The store opens only if a handler uses it.
      workflows: async () =>
        (await this.#workflows.connect(await reference.get(), this.#options.resolve)) as unknown as Workflows,
      isClosed: () => this.#isStopping && this.#runtime?.state !== 'draining',
      isFallback: true,
    });
    const startPlan = planStart(this.#options);
    const { handlers, resolvedClasses } = await this.#prepareHandlers(startPlan);
    this.#runtime = await Runtime.start({
      ...this.#options,
      transport: publishOnlyTransport(transport, {
        subscribe: async ({ consumerName }) => this.#getOrCreateSubscription(consumerName),
        publisher: (topic, request) =>
          this.#terminatedTopics.openPublisher(topic, () => this.#openPublisher(topic, request)),
      }),
      handlers,
      plugins: [...plugins.map(disableUnlessMessagePlugin), observer],
      // These belong to the workers or to the caller, and a runtime would lock or close them.
      resolve: undefined,
      attemptStore: undefined,
      outbox: undefined,
      // A redrive is not a worker, and a pause does not apply to it.
      status: false,
      // The cursor already drops repeats.
      duplicateWindowMs: 0,
    });
    reference.set(this.#runtime);
    this.#runtimeClosedPromise = this.#watchForClose(this.#runtime);
    if (scan.signal.aborted) this.#onAbort();
    else scan.signal.addEventListener('abort', this.#onAbort);
    for (const each of resolvedClasses) await each.createSingletons();
    return this.#runtime;
  }

  /** The workers keep their producers, so a redrive must not use their names, fence them or wait for them to close. */
  async #openPublisher(topic: string, request: PublisherRequest = {}): Promise<Publisher> {
    const { accessMode: declared = 'shared' } = request;
    const accessMode = declared === 'shared' ? undefined : 'exclusive';
    try {
      return await this.#options.transport.publisher(topic, { ...request, producerName: undefined, accessMode });
    } catch (error) {
      const isTaken = error instanceof TransportError && ['PRODUCER_BUSY', 'PRODUCER_FENCED'].includes(error.code);
      const problem = `the handler publishes to ${topic} with "accessMode: ${declared}", and another producer is connected; stop the worker, or redrive via "source"`;
      if (isTaken && accessMode !== undefined) {
        this.#scan.fail(new PulseworkError('ILLEGAL_STATE', problem, { cause: error }));
      }
      throw error;
    }
  }

  async #watchForClose(runtime: Runtime): Promise<void> {
    const stopChecks = this.#terminatedTopics.start(runtime, this.#scan);
    await runtime.closed.catch((error: unknown) => this.#scan.fail(error));
    stopChecks();
    if (!this.#isStopping) this.#scan.fail(new PulseworkError('ILLEGAL_STATE', 'a plugin stopped the redrive'));
    for (const feed of this.#subscriptionByHandler.values()) feed.markInFlightUnprocessed();
  }

  /** Only the handlers of queues with letters start, so that unrelated dependencies need not be available. */
  async #prepareHandlers({ classes, options }: StartPlan): Promise<PreparedHandlers> {
    const { handlers, resolve } = this.#options;
    const plans = new Map(this.#scan.activePlans.map((plan) => [plan.name, plan]));
    const definitions = [...handlers, ...this.#workflows.allHandlers].filter((handler) => typeof handler === 'object');
    const resolvedClasses: ResolvedClass[] = [];
    for (const each of classes) {
      if (each.definitions.some(({ name }) => plans.has(name))) {
        resolvedClasses.push(await resolveClassHandlers(each, normalizeResolver(resolve), options.logger));
      }
      definitions.push(...each.definitions);
    }
    const redriveHandlers = definitions.flatMap((definition) => {
      const plan = plans.get(definition.name);
      if (plan !== undefined) return toRedriveHandler(definition, plan, this.#maxDeliveries);
      return options.plugins.some(hasMessageHooks) ? toInactiveHandler(definition) : [];
    });
    return { handlers: redriveHandlers, resolvedClasses };
  }
}

/** Makes the handler retry in memory, and end every letter in a success or a new dead letter. */
function toRedriveHandler(definition: HandlerDefinition, plan: HandlerPlan, maxDeliveries?: number): HandlerDefinition {
  const { onDeadLetterRefused } = definition.options;
  return {
    ...definition,
    hasFiniteInput: true,
    scopePeers: scopePeersOf(plan),
    options: {
      ...definition.options,
      type: 'exclusive',
      consumer: { consumerName: definition.name },
      concurrency: plan.concurrency,
      redelivery: { ...plan.policy, maxDeliveries: maxDeliveries ?? plan.policy.maxDeliveries },
      retryTopic: undefined,
      ackTimeoutMs: undefined,
      ackTimeoutBackoff: undefined,
      orderedNegativeAck: undefined,
      delayedDelivery: undefined,
      deadLetter: 'publish',
      onDeadLetter: undefined,
      onDeadLetterRefused: typeof onDeadLetterRefused === 'function' ? undefined : onDeadLetterRefused,
    },
  };
}

/** Receives nothing and opens no store. Plugins such as `rateLimit` check at startup that the handlers they name exist. */
function toInactiveHandler(definition: HandlerDefinition): HandlerDefinition {
  // Plugins still see a batch handler, but this limit is valid only with the `ordering` option.
  const batch = definition.batch && { ...definition.batch, maxMessagesPerKey: undefined };
  return { ...definition, batch, options: { consumer: { consumerName: definition.name }, deadLetter: 'skip' } };
}

function hasMessageHooks(plugin: Plugin): boolean {
  return MESSAGE_HOOKS.some((hook) => hook in plugin);
}

/** Disables a plugin that does not act on messages, such as the health endpoint. Its name stays for `after`. */
function disableUnlessMessagePlugin(plugin: Plugin): Plugin {
  return hasMessageHooks(plugin) ? plugin : { name: plugin.name, after: plugin.after };
}

/** Publishes through `transport`, but neither subscribes with it nor closes it. */
function publishOnlyTransport(transport: Transport, own: Pick<Transport, 'subscribe' | 'publisher'>): Transport {
  const { name, capabilities, clock, isVolatile, maxMessageBytes } = transport;
  return {
    name,
    // A redrive delivers only selected letters, so its handlers must acknowledge each one individually.
    capabilities: capabilities.difference(new Set(['cumulative-ack'])),
    clock,
    isVolatile,
    maxMessageBytes,
    ...own,
    ...(transport.newTransaction && { newTransaction: transport.newTransaction.bind(transport) }),
    ...(transport.supportsSchema && { supportsSchema: transport.supportsSchema.bind(transport) }),
    ...(transport.reader && { reader: transport.reader.bind(transport) }),
    ...(transport.schemaOf && { schemaOf: transport.schemaOf.bind(transport) }),
    ...(transport.unsupportedOptions && { unsupportedOptions: transport.unsupportedOptions.bind(transport) }),
    close: async () => undefined,
  };
}
