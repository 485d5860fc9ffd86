// Resolves a validated handler definition into a plan with full topic names and defaults.
import { countedCache } from '../../core/base/bounded.js';
import { withDefaults } from '../../core/base/option-table.js';
import { withoutUndefined } from '../../core/base/options.js';
import { BATCH_OPTIONS, type BatchHandlerFunction, type BatchLimits } from '../../core/handler/batch-handler.js';
import { resolveDeliveryPause, type DeliveryPausePolicy } from '../../core/handler/delivery-pause.js';
import {
  patternOf,
  type HandlerDefinition,
  type HandlerFunction,
  type HandlerOptions,
  type OutageRule,
} from '../../core/handler/handler-definition.js';
import { resolveTransactional, type ResolvedTransactionalOptions } from '../../core/handler/transactional-options.js';
import { jsonCodec, type Codec } from '../../core/message/codec.js';
import type { EncodedMessage } from '../../core/message/message.js';
import { effectiveOrderingKey } from '../../core/message/message-key.js';
import { supportsIndividualRedelivery, type SubscriptionSpec } from '../../core/message/subscription-spec.js';
import {
  deadLetterTopicName,
  fullTopicOrSegmentName,
  isScalableTopic,
  retryTopicName,
} from '../../core/message/topic-name.js';
import { addNamespaceToPattern } from '../../core/message/topic-pattern.js';
import { isTopic } from '../../core/message/topic.js';
import type { ErrorRule } from '../../core/outcome/outcome.js';
import {
  resolveRedeliveryPolicy,
  type RedeliveryPolicy,
  type RedeliveryPolicyOptions,
} from '../../core/outcome/redelivery-policy.js';
import type { Capability } from '../../ports/transport.js';
import { shouldDelayInClient } from '../base/delayed-delivery.js';
import type { PayloadReader } from '../base/payload.js';
import type { Effects } from '../effects/effects.js';
import type { Idempotency } from '../effects/idempotent.js';
import { classifyNonPersistentTopics } from '../state/non-persistent-messages.js';
import { isBroadcast, subscribedOptionsOf } from './broadcast-options.js';
import { HANDLER_OPTIONS, type ResolvedHandlerOptions } from './handler-options.js';
import { planTables, type TablePlan } from './table-plans.js';
import { planRouting, type RoutingPlan } from './routes.js';

/** The queue size of Pulsar's own clients. A broker drops non-persistent messages for a consumer without permits. */
const NON_PERSISTENT_PREFETCH = 1_000;

/** `errors` is empty where the rule has none. */
export type ResolvedOutageRule = OutageRule & { readonly errors: NonNullable<OutageRule['errors']> };

type PlannedOptions = ResolvedHandlerOptions & Pick<SubscriptionSpec, 'type'>;

/** The options that a plan holds in another form. It holds all others unchanged, with their defaults. */
type OptionNameReplacedInPlan =
  | ('type' | 'initialPosition' | 'prefetch' | 'consumer' | 'orderedNegativeAck')
  | (
      | 'redelivery'
      | 'retryTopic'
      | 'delayedDelivery'
      | 'onDeadLetter'
      | 'deadLetterTopic'
      | 'transactional'
      | 'publishes'
      | 'tables'
    );

export interface HandlerPlan extends Omit<ResolvedHandlerOptions, OptionNameReplacedInPlan> {
  readonly name: string;
  /** For a method, it is bound to the runtime's instance of the class. */
  readonly definition: HandlerDefinition;
  readonly spec: SubscriptionSpec;
  /** If true, `spec` is Exclusive, and no subscription of its name exists on the broker. */
  readonly isBroadcast: boolean;
  readonly tables: readonly TablePlan[];
  /** By full topic name. Empty for a pattern source. */
  readonly readers: ReadonlyMap<string, PayloadReader>;
  /** The source pattern, if any, for telemetry that groups its topics together. */
  readonly topicTemplate: string | undefined;
  /** Reads payloads from topics that match the pattern. */
  readonly patternReader: PayloadReader | undefined;
  /** The codecs of the topics in `publishes`, by full name. */
  readonly outputCodecs: ReadonlyMap<string, Codec>;
  /** A BatchHandlerFunction where there is a `batch`. */
  readonly handle: HandlerFunction<never> | BatchHandlerFunction<never>;
  /** If set, its routes replace `handle`. */
  readonly routing: RoutingPlan | undefined;
  /** Undefined unless this is a batch handler. */
  readonly batch: BatchLimits | undefined;
  /** Deliveries in the HandlerInvoker at a time, so that `concurrency` runs of full batches are possible. */
  readonly maxInFlight: number;
  /** Whether ordered nacks (PIP-493) are used to preserve key order after a failure. */
  readonly brokerMayKeepOrder: boolean;
  readonly policy: RedeliveryPolicy;
  readonly abandonAfterMs: number;
  readonly outage: readonly ResolvedOutageRule[];
  /** The config's `onError`, which applies after the handler's `onError` and `outage`. */
  readonly sharedErrorRules: readonly ErrorRule[];
  readonly idempotent: Idempotency | undefined;
  /** Mutually exclusive with `idempotent`. */
  readonly effects: Effects | undefined;
  /** Set if outgoing messages and the acknowledgement share a transaction. */
  readonly transactional: ResolvedTransactionalOptions | undefined;
  /** Full names of the topics this handler may send to; undefined: anywhere. */
  readonly publishes: ReadonlySet<string> | undefined;
  /** The handlers that were planned together, including this one. */
  readonly peers?: readonly Pick<HandlerPlan, 'idempotent' | 'effects' | 'name' | 'spec' | 'publishes' | 'retry'>[];
  /** Whether a permanent failure blocks the key until an operator intervenes. */
  readonly keyBlocks: boolean;
  /** Whether a message that fails with a `ServiceOutage` waits for the service, and keeps its place in the order. */
  readonly waitsOutOutages: boolean;
  readonly deadLetterSubscription: string | undefined;
  /** Full name of the dead letter topic for messages of `topic`. */
  readonly deadLetterTopic: (topic: string) => string;
  /** Without a retry topic, long delays wait in this worker. */
  readonly retry: RetryPlan | undefined;
  /** Whether the worker enforces `deliverAt` instead of the broker. */
  readonly delaysInClient: boolean;
  /** Replaces `maxLaneMessages` while the first message of the key waits for a retry, a delay or an operator. */
  readonly maxDelayedLaneMessages: number;
  /** The circuit breaker policy, if any. */
  readonly deliveryPause: DeliveryPausePolicy | undefined;
}

/** A handler's retry topic and its subscription. */
export interface RetryPlan {
  /** Always Shared, so that the broker delays messages until they are due. */
  readonly spec: SubscriptionSpec;
  /** Full name of the retry letter topic for messages of `topic`. */
  readonly topicFor: (topic: string) => string;
}

export interface PlanContext {
  /** From a name in code to a full topic name. @throws PulseworkError TOPIC_NAME_INVALID */
  readonly fullName: (name: string) => string;
  /** Used for a pattern without a namespace. */
  readonly namespace: string;
  readonly redelivery: RedeliveryPolicyOptions | undefined;
  readonly onError?: readonly ErrorRule[] | undefined;
  /** The default of the consumer option. */
  readonly replicateSubscriptionState?: boolean | undefined;
  readonly capabilities: ReadonlySet<Capability>;
  /** Unique per process, shown by the broker. */
  readonly consumerName: (handler: string) => string;
}

/** The definition must have passed `findHandlerProblems`. */
export function planHandler(definition: HandlerDefinition, context: PlanContext): HandlerPlan {
  const { subscription, name } = definition;
  const { fullName } = context;
  const options = withDefaults(HANDLER_OPTIONS, subscribedOptionsOf(definition.options)) as PlannedOptions;
  const { type, transactional, publishes, deadLetterSubscription = subscription } = options;
  const concurrency = supportsIndividualRedelivery(type) ? options.concurrency : (definition.options.concurrency ?? 1);
  const batch = definition.batch && withDefaults(BATCH_OPTIONS, definition.batch);
  const maxInFlight = concurrency * (batch?.maxMessages ?? 1);
  // The other spelling may be an unrelated field, such as `_id` beside an optional `id`, and is no reason to lose a message.
  const ignoresSpelling = options.deadLetter === 'skip';
  const readers = payloadReadersOf(definition, fullName, ignoresSpelling);
  const spec = buildSubscriptionSpec(definition, options, { topics: [...readers.keys()], maxInFlight }, context);
  return {
    ...options,
    name,
    definition,
    spec,
    isBroadcast: isBroadcast(definition.options),
    tables: planTables(options.tables, fullName),
    readers,
    topicTemplate: spec.pattern?.source.replaceAll('\\/', '/'),
    patternReader: spec.pattern && payloadReader(definition, ignoresSpelling),
    handle: definition.handle,
    routing: planRouting(definition),
    concurrency,
    batch,
    maxInFlight,
    ordering: resolveOrdering(options.ordering, spec, concurrency),
    brokerMayKeepOrder: usesOrderedNegativeAck(spec, context.capabilities),
    policy: resolveRedeliveryPolicy(options.redelivery, resolveRedeliveryPolicy(context.redelivery)),
    abandonAfterMs: options.abandonAfterMs ?? options.timeoutMs ?? 0,
    outage: options.outage.map((rule) => ({ ...rule, errors: rule.errors ?? [] })),
    sharedErrorRules: sharedErrorRulesOf(definition, context),
    idempotent: options.idempotent as Idempotency | undefined,
    effects: options.effects as Effects | undefined,
    transactional: resolveTransactional(transactional),
    ...outputsOf(publishes, fullName),
    keyBlocks: options.onDeadLetter === 'block-key',
    waitsOutOutages: waitsOutOutages(definition, options, context),
    deadLetterSubscription: deadLetterSubscription === false ? undefined : deadLetterSubscription,
    onDeadLetterRefused: withFullFallbackTopic(options.onDeadLetterRefused, fullName),
    deadLetterTopic: deadLetterTopicResolver(options, subscription, fullName),
    retry: buildRetryPlan(options.retryTopic, spec, fullName),
    delaysInClient: shouldDelayInClient(options.delayedDelivery, type, context.capabilities),
    maxDelayedLaneMessages: definition.options.maxLaneMessages ?? Infinity,
    deliveryPause: options.deliveryPause && resolveDeliveryPause(options.deliveryPause),
  };
}

/** Whether the engine has created the handler, for a workflow's events or for a trigger. */
export function isWorkflowHandler({ readsWorkflowEvents, triggerTraits }: HandlerDefinition): boolean {
  return readsWorkflowEvents === true || triggerTraits !== undefined;
}

/** Whether the outcomes of separate runs share transactions. With one slot, no two outcomes are ready together. */
export function groupsTransactions({ transactional, concurrency, batch }: HandlerPlan): boolean {
  return transactional?.group === true && concurrency > 1 && batch === undefined;
}

/** Whether later messages wait for this one. With `ordering: 'key'`, none waits for a message without a key. */
export function isInOrderedQueue({ ordering }: HandlerPlan, message: EncodedMessage): boolean {
  return ordering === 'partition' || (ordering === 'key' && effectiveOrderingKey(message) !== undefined);
}

/** An explicit choice wins. The engine's handlers have their own rules, and a redrive must end. */
function waitsOutOutages(definition: HandlerDefinition, options: PlannedOptions, context: PlanContext): boolean {
  if (isWorkflowHandler(definition) || definition.hasFiniteInput === true) return false;
  const maxDeliveries = options.redelivery?.maxDeliveries ?? context.redelivery?.maxDeliveries;
  const hasChosen = maxDeliveries !== undefined || definition.options.onDeadLetter !== undefined;
  return options.ordering !== 'none' && options.deadLetter === 'publish' && !hasChosen;
}

/** An event topic gets none, because a rule that skipped or dead-lettered an event would strand its workflow. */
function sharedErrorRulesOf(definition: HandlerDefinition, { onError = [] }: PlanContext): readonly ErrorRule[] {
  return definition.readsWorkflowEvents === true ? [] : onError;
}

function resolveOrdering(
  requested: HandlerPlan['ordering'],
  spec: HandlerPlan['spec'],
  concurrency: number,
): HandlerPlan['ordering'] {
  // An older value of a compacted key must not be applied last.
  return spec.readCompacted === true && requested === 'none' && concurrency > 1 ? 'key' : requested;
}

function outputsOf(
  publishes: HandlerOptions['publishes'],
  fullName: PlanContext['fullName'],
): Pick<HandlerPlan, 'publishes' | 'outputCodecs'> {
  const outputCodecs = new Map(publishes?.map(({ name, codec }) => [fullName(name), codec]));
  return { publishes: publishes && new Set(outputCodecs.keys()), outputCodecs };
}

function buildSubscriptionSpec(
  { name, source, subscription, options }: HandlerDefinition,
  { type, initialPosition, prefetch, consumer, ordering, orderedNegativeAck }: PlannedOptions,
  { topics, maxInFlight }: { readonly topics: readonly string[]; readonly maxInFlight: number },
  context: PlanContext,
): SubscriptionSpec {
  const pattern = patternOf(source);
  const sources = {
    topics,
    ...(pattern !== undefined && { pattern: addNamespaceToPattern(pattern, context.namespace) }),
  };
  const isPersistent = classifyNonPersistentTopics(sources) === 'none';
  return {
    ...sources,
    subscription,
    type,
    initialPosition,
    prefetch: prefetch ?? (isPersistent ? maxInFlight : Math.max(maxInFlight, NON_PERSISTENT_PREFETCH)),
    ...(prefetch === undefined && isPersistent && { adaptivePrefetch: true }),
    ...consumer,
    ...(isReplicated(options, sources, context) && { replicateSubscriptionState: true }),
    consumerName: consumer?.consumerName ?? context.consumerName(name),
    ...(type === 'key-shared' && ordering === 'key' && { orderedNegativeAck }),
  };
}

/** The runtime's default leaves out the subscriptions that a broker cannot replicate. */
function isReplicated(
  options: HandlerOptions,
  sources: Pick<SubscriptionSpec, 'topics' | 'pattern'>,
  { replicateSubscriptionState: byDefault = false }: PlanContext,
): boolean {
  const isDurable = classifyNonPersistentTopics(sources) !== 'all' && !isBroadcast(options);
  return (
    options.consumer?.replicateSubscriptionState ?? (byDefault && isDurable && !sources.topics.some(isScalableTopic))
  );
}

function usesOrderedNegativeAck(
  { orderedNegativeAck: mode = 'disabled' }: SubscriptionSpec,
  capabilities: PlanContext['capabilities'],
): boolean {
  return mode !== 'disabled' && capabilities.has('ordered-negative-ack');
}

function payloadReadersOf(
  { source, codec, payload }: HandlerDefinition,
  fullName: PlanContext['fullName'],
  ignoresSpelling: boolean,
): Map<string, PayloadReader> {
  const readers = new Map<string, PayloadReader>();
  if (typeof source === 'string') readers.set(fullName(source), payloadReader({ codec, payload }, ignoresSpelling));
  const topics = isTopic(source) ? [source] : Array.isArray(source) ? source : [];
  for (const topic of topics.filter(isTopic)) {
    readers.set(fullName(topic.name), {
      codec: topic.codec,
      schema: topic.schema,
      tombstones: topic.tombstones,
      ignoresSpelling,
    });
  }
  return readers;
}

function payloadReader(
  { codec = jsonCodec, payload }: Pick<HandlerDefinition, 'codec' | 'payload'>,
  ignoresSpelling: boolean,
): PayloadReader {
  return { codec, schema: payload, ignoresSpelling };
}

function deadLetterTopicResolver(
  options: HandlerOptions,
  subscription: string,
  fullName: PlanContext['fullName'],
): (topic: string) => string {
  const named = options.deadLetterTopic;
  if (named === undefined) return (topic) => deadLetterTopicName(topic, subscription);
  const name = fullName(named);
  return () => name;
}

function withFullFallbackTopic(
  rule: HandlerPlan['onDeadLetterRefused'],
  fullName: PlanContext['fullName'],
): HandlerPlan['onDeadLetterRefused'] {
  return typeof rule === 'object' ? { fallbackTopic: fullName(rule.fallbackTopic) } : rule;
}

function buildRetryPlan(
  retryTopic: boolean | string,
  spec: SubscriptionSpec,
  fullName: (name: string) => string,
): RetryPlan | undefined {
  if (retryTopic === false) return undefined;
  const named = retryTopic === true ? undefined : fullName(retryTopic);
  const topicFor = (topic: string): string => named ?? retryTopicName(topic, spec.subscription);
  const topics = named === undefined ? [...new Set(spec.topics.map(topicFor))] : [named];
  return { spec: retrySubscriptionSpec(spec, topics), topicFor };
}

/** @param spec the handler's subscription to its source. */
export function retrySubscriptionSpec(spec: SubscriptionSpec, topics: readonly string[]): SubscriptionSpec {
  const { subscription, prefetch, adaptivePrefetch, consumerName } = spec;
  const { priorityLevel } = spec;
  const replicateSubscriptionState = topics.some(isScalableTopic) ? undefined : spec.replicateSubscriptionState;
  const inherited = withoutUndefined({ priorityLevel, replicateSubscriptionState });
  const shared = { ...inherited, type: 'shared', initialPosition: 'earliest' } as const;
  return { topics, subscription, prefetch, adaptivePrefetch, consumerName, ...shared };
}

/** Every outgoing message needs its topic's full name, and names can be generated at run time. */
const MAX_CACHED_TOPIC_NAMES = 10_000;

/** Returns a function that maps a topic name in code to its full name. */
export function createTopicNameResolver(topics: (name: string) => string, namespace: string): (name: string) => string {
  const fullNames = countedCache<string>(MAX_CACHED_TOPIC_NAMES);
  return (name) => {
    const renamed = topics(name);
    const known = fullNames.get(renamed);
    if (known !== undefined) return known;
    const fullName = fullTopicOrSegmentName(renamed, namespace);
    fullNames.set(renamed, fullName);
    return fullName;
  };
}
