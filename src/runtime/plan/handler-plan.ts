// Resolves a validated handler definition into a plan with full topic names and defaults.
import { withoutAbsent } from '../../core/base/options.js';
import { resolveBatchOptions, type BatchHandlerFunction, type BatchLimits } from '../../core/handler/batch-handler.js';
import { resolveDeliveryPause, type DeliveryPausePolicy } from '../../core/handler/delivery-pause.js';
import type { FairnessOptions } from '../../core/handler/fairness.js';
import {
  patternOf,
  type HandlerDefinition,
  type HandlerFunction,
  type HandlerOptions,
  type OutageRule,
} from '../../core/handler/handler-definition.js';
import { resolveTransactional, type TransactionalPlan } from '../../core/handler/transactional-options.js';
import { jsonCodec, type Codec } from '../../core/message/codec.js';
import { redeliversSingly, type Ordering, type SubscriptionSpec } from '../../core/message/subscription-spec.js';
import { deadLetterTopicName, fullTopicOrSegmentName, retryTopicName } from '../../core/message/topic-name.js';
import { qualifiedPattern } from '../../core/message/topic-pattern.js';
import { isTopic } from '../../core/message/topic.js';
import type { Backoff } from '../../core/outcome/backoff.js';
import type { ErrorRule } from '../../core/outcome/outcome.js';
import type { Redact } from '../../core/outcome/redaction.js';
import {
  resolveRedeliveryPolicy,
  type RedeliveryPolicy,
  type RedeliveryPolicyOptions,
} from '../../core/outcome/redelivery-policy.js';
import type { DeadLetterChoice } from '../../core/outcome/settlement.js';
import type { Capability } from '../../ports/transport.js';
import { delaysInClient } from '../base/delayed-delivery.js';
import type { PayloadReader } from '../base/payload.js';
import { Effects } from '../effects/effects.js';
import { Idempotency } from '../effects/idempotent.js';

/** `errors` is empty where the rule has none. */
export type PlannedOutage = OutageRule & { readonly errors: NonNullable<OutageRule['errors']> };

export interface HandlerPlan {
  readonly name: string;
  /** For a method, it is bound to the runtime's instance of the class. */
  readonly definition: HandlerDefinition;
  readonly spec: SubscriptionSpec;
  /** By full topic name. Empty for a pattern source. */
  readonly readers: ReadonlyMap<string, PayloadReader>;
  /** The source pattern, if any, for telemetry that groups its topics together. */
  readonly topicTemplate: string | undefined;
  /** Reads payloads from topics that match the pattern. */
  readonly patternReader: PayloadReader | undefined;
  readonly maxPayloadBytes: number | undefined;
  /** The codecs of the topics in `publishes`, by full name. */
  readonly outputCodecs: ReadonlyMap<string, Codec>;
  /** A BatchHandlerFunction where there is a `batch`. */
  readonly handle: HandlerFunction<never> | BatchHandlerFunction<never>;
  /** Maximum number of concurrent runs, or of batches for a batch handler. */
  readonly concurrency: number;
  /** Undefined unless this is a batch handler. */
  readonly batch: BatchLimits | undefined;
  /** Deliveries in the HandlerInvoker at a time, so that `concurrency` runs of full batches are possible. */
  readonly maxInFlight: number;
  readonly maxPendingSettlements: number;
  readonly maxPendingSettlementBytes: number;
  readonly ordering: Ordering;
  /** Whether ordered nacks (PIP-493) are used to preserve key order after a failure. */
  readonly brokerMayKeepOrder: boolean;
  readonly policy: RedeliveryPolicy;
  readonly timeoutMs: number | undefined;
  readonly abandonAfterMs: number;
  readonly onError: readonly ErrorRule[];
  readonly outage: readonly PlannedOutage[];
  readonly idempotent: Idempotency | undefined;
  /** Mutually exclusive with `idempotent`. */
  readonly effects: Effects | undefined;
  /** Set if outgoing messages and the acknowledgement share a transaction. */
  readonly transactional: TransactionalPlan | undefined;
  /** Full names of the topics this handler may send to; undefined: anywhere. */
  readonly publishes: ReadonlySet<string> | undefined;
  /** The handlers that were planned together, including this one. */
  readonly peers?: readonly Pick<HandlerPlan, 'name' | 'spec' | 'publishes'>[];
  readonly deadLetter: DeadLetterChoice;
  /** Whether a permanent failure blocks the key until an operator intervenes. */
  readonly keyBlocks: boolean;
  readonly deadLetterSubscription: string | undefined;
  readonly onDeadLetterRefused: NonNullable<HandlerOptions['onDeadLetterRefused']>;
  /** Full name of the dead letter topic for messages of `topic`. */
  readonly deadLetterTopic: (topic: string) => string;
  /** Without a retry topic, long delays wait in this worker. */
  readonly retry: RetryPlan | undefined;
  readonly ackTimeoutMs: number | undefined;
  readonly ackTimeoutBackoff: Backoff | undefined;
  /** Whether the worker enforces `deliverAt` instead of the broker. */
  readonly delaysInClient: boolean;
  readonly maxHeld: number;
  readonly maxHeldBytes: number;
  readonly maxLaneMessages: number;
  /** Replaces `maxLaneMessages` while the first message of the key waits for a retry, a delay or an operator. */
  readonly maxDelayedLaneMessages: number;
  /** Per-key quotas, if any. */
  readonly fairness: FairnessOptions | undefined;
  /** The circuit breaker policy, if any. */
  readonly deliveryPause: DeliveryPausePolicy | undefined;
  readonly redact: Redact | undefined;
  readonly plugins: HandlerOptions['plugins'];
}

/** A handler's retry topic and its subscription. */
export interface RetryPlan {
  /** Always Shared, so that the broker delays messages until they are due (D-20, Y-02). */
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
  readonly capabilities: ReadonlySet<Capability>;
  /** Unique per process, shown by the broker. */
  readonly consumerName: (handler: string) => string;
}

export const DEFAULT_HANDLER_OPTIONS = {
  type: 'shared',
  initialPosition: 'earliest',
  concurrency: 16,
  maxPendingSettlements: 1_000,
  maxPendingSettlementBytes: 16 * 1024 * 1024,
  ordering: 'none',
  onError: [],
  outage: [],
  deadLetter: 'publish',
  onDeadLetter: 'continue',
  orderedNegativeAck: 'best-effort',
  onDeadLetterRefused: 'hold',
  retryTopic: false,
  delayedDelivery: 'auto',
  maxHeld: 40_000,
  maxHeldBytes: 64 * 1024 * 1024,
  maxLaneMessages: 1_000,
} as const satisfies HandlerOptions;

type PlannedSpecOptions = Required<
  Pick<
    { [K in keyof HandlerOptions]: NonNullable<HandlerOptions[K]> },
    'type' | 'initialPosition' | 'prefetch' | 'ordering' | 'orderedNegativeAck'
  >
>;

/** The definition must have passed `handlerProblems`. */
export function planHandler(definition: HandlerDefinition, context: PlanContext): HandlerPlan {
  const { subscription, name } = definition;
  const { fullName } = context;
  const options = {
    ...DEFAULT_HANDLER_OPTIONS,
    deadLetterSubscription: subscription,
    ...withoutAbsent(definition.options),
  };
  const { type, deadLetterSubscription, timeoutMs, abandonAfterMs = timeoutMs ?? 0 } = options;
  const concurrency = redeliversSingly(type) ? options.concurrency : (definition.options.concurrency ?? 1);
  const batch = definition.batch && resolveBatchOptions(definition.batch);
  const maxInFlight = concurrency * (batch?.maxMessages ?? 1);
  const readers = readersOf(definition, fullName);
  const pattern = patternOf(definition.source);
  const prefetch = options.prefetch ?? maxInFlight;
  const spec = specOf(definition, { ...options, prefetch }, [...readers.keys()], context);
  return {
    name,
    definition,
    spec,
    readers,
    topicTemplate: spec.pattern?.source.replaceAll('\\/', '/'),
    patternReader: pattern && payloadReader(definition),
    handle: definition.handle,
    concurrency,
    batch,
    maxInFlight,
    maxPendingSettlements: options.maxPendingSettlements,
    maxPendingSettlementBytes: options.maxPendingSettlementBytes,
    ordering: options.ordering,
    brokerMayKeepOrder: brokerMayKeepOrder(spec, context.capabilities),
    policy: resolveRedeliveryPolicy(options.redelivery, resolveRedeliveryPolicy(context.redelivery)),
    timeoutMs,
    abandonAfterMs,
    onError: options.onError,
    outage: options.outage.map((rule: OutageRule) => ({ ...rule, errors: rule.errors ?? [] })),
    ...guardsOf(options),
    ...payloadRulesOf(options, fullName),
    transactional: resolveTransactional(options.transactional),
    publishes: options.publishes && new Set(options.publishes.map((topic) => fullName(topic.name))),
    deadLetter: options.deadLetter,
    keyBlocks: options.onDeadLetter === 'block-key',
    deadLetterSubscription: deadLetterSubscription === false ? undefined : deadLetterSubscription,
    onDeadLetterRefused: refusalRule(options.onDeadLetterRefused, fullName),
    deadLetterTopic: deadLetterNames(options, subscription, fullName),
    retry: retryPlan(options.retryTopic, spec, fullName),
    ackTimeoutMs: options.ackTimeoutMs,
    ackTimeoutBackoff: options.ackTimeoutBackoff,
    delaysInClient: delaysInClient(options.delayedDelivery, type, context.capabilities),
    maxHeld: options.maxHeld,
    maxHeldBytes: options.maxHeldBytes,
    maxLaneMessages: options.maxLaneMessages,
    maxDelayedLaneMessages: definition.options.maxLaneMessages ?? Infinity,
    ...sharingOf(options),
    redact: options.redact,
    plugins: options.plugins,
  };
}

function sharingOf({ fairness, deliveryPause }: HandlerOptions): Pick<HandlerPlan, 'fairness' | 'deliveryPause'> {
  return { fairness, deliveryPause: deliveryPause && resolveDeliveryPause(deliveryPause) };
}

function payloadRulesOf(
  { maxPayloadBytes, publishes = [] }: HandlerOptions,
  fullName: PlanContext['fullName'],
): Pick<HandlerPlan, 'maxPayloadBytes' | 'outputCodecs'> {
  return { maxPayloadBytes, outputCodecs: new Map(publishes.map(({ name, codec }) => [fullName(name), codec])) };
}

function guardsOf({ idempotent, effects }: HandlerOptions): Pick<HandlerPlan, 'idempotent' | 'effects'> {
  return {
    idempotent: idempotent instanceof Idempotency ? idempotent : undefined,
    effects: effects instanceof Effects ? effects : undefined,
  };
}

function specOf(
  { name, source, subscription, options }: HandlerDefinition,
  { type, initialPosition, prefetch, ordering, orderedNegativeAck }: PlannedSpecOptions,
  topics: readonly string[],
  context: PlanContext,
): SubscriptionSpec {
  const pattern = patternOf(source);
  return {
    topics,
    ...(pattern !== undefined && { pattern: qualifiedPattern(pattern, context.namespace) }),
    subscription,
    type,
    initialPosition,
    prefetch,
    ...(options.prefetch === undefined && { adaptivePrefetch: true }),
    ...options.consumer,
    consumerName: options.consumer?.consumerName ?? context.consumerName(name),
    ...(type === 'key-shared' && ordering === 'key' && { orderedNegativeAck }),
  };
}

function brokerMayKeepOrder(
  { orderedNegativeAck: mode = 'disabled' }: SubscriptionSpec,
  capabilities: PlanContext['capabilities'],
): boolean {
  return mode !== 'disabled' && capabilities.has('ordered-negative-ack');
}

function readersOf(
  { source, codec, payload }: HandlerDefinition,
  fullName: PlanContext['fullName'],
): Map<string, PayloadReader> {
  const readers = new Map<string, PayloadReader>();
  if (typeof source === 'string') readers.set(fullName(source), payloadReader({ codec, payload }));
  const topics = isTopic(source) ? [source] : Array.isArray(source) ? source : [];
  for (const topic of topics.filter(isTopic))
    readers.set(fullName(topic.name), { codec: topic.codec, schema: topic.schema, tombstones: topic.tombstones });
  return readers;
}

function payloadReader({ codec = jsonCodec, payload }: Pick<HandlerDefinition, 'codec' | 'payload'>): PayloadReader {
  return { codec, schema: payload };
}

function deadLetterNames(
  options: HandlerOptions,
  subscription: string,
  fullName: PlanContext['fullName'],
): (topic: string) => string {
  const named = options.deadLetterTopic;
  if (named === undefined) return (topic) => deadLetterTopicName(topic, subscription);
  const name = fullName(named);
  return () => name;
}

function refusalRule(
  rule: HandlerPlan['onDeadLetterRefused'],
  fullName: PlanContext['fullName'],
): HandlerPlan['onDeadLetterRefused'] {
  return typeof rule === 'object' ? { fallbackTopic: fullName(rule.fallbackTopic) } : rule;
}

function retryPlan(
  retryTopic: boolean | string,
  spec: SubscriptionSpec,
  fullName: (name: string) => string,
): RetryPlan | undefined {
  if (retryTopic === false) return undefined;
  const named = retryTopic === true ? undefined : fullName(retryTopic);
  const topicFor = (topic: string): string => named ?? retryTopicName(topic, spec.subscription);
  const topics = named === undefined ? [...new Set(spec.topics.map(topicFor))] : [named];
  const { subscription, prefetch, adaptivePrefetch, consumerName } = spec;
  const { priorityLevel, replicateSubscriptionState } = spec;
  const inherited = withoutAbsent({ priorityLevel, replicateSubscriptionState });
  const shared = { ...inherited, type: 'shared', initialPosition: 'earliest' } as const;
  return { spec: { topics, subscription, prefetch, adaptivePrefetch, consumerName, ...shared }, topicFor };
}

/** Returns a function that maps a topic name in code to its full name. */
export function topicResolver(topics: (name: string) => string, namespace: string): (name: string) => string {
  return (name) => fullTopicOrSegmentName(topics(name), namespace);
}
