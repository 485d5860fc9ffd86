// Computes the retry schedule and final destination of a message that always fails.
import { toError } from '../../core/base/errors.js';
import type { HandlerOptions } from '../../core/handler/handler-definition.js';
import {
  DEFAULT_REDELIVERY_POLICY,
  redeliveryDelayMs,
  type RedeliveryPolicy,
} from '../../core/outcome/redelivery-policy.js';
import { maxNackDelayMs, redeliveryStrategy, type RedeliveryStrategyContext } from '../../core/outcome/settlement.js';
import type { SubscriptionType } from '../../core/message/subscription-spec.js';
import { crashConsequences } from './crash-consequences.js';
import { explainRules } from './error-rules.js';
import { formatExplanation } from './explanation-text.js';
import type { Plugin } from '../../ports/plugin.js';
import { groupsTransactions, type HandlerPlan } from '../plan/handler-plan.js';
import { classifyNonPersistentTopics } from '../state/non-persistent-messages.js';
import { explainRouting } from './routing.js';
import { topologyOf } from './topology.js';
import type { ExplanationSettings, HandlerExplanation, WaitExplanation } from './explanation-types.js';

export interface PlannedHandlers {
  readonly plans: readonly HandlerPlan[];
  readonly facts: ExplanationSettings;
  /** The plugins of the runtime, in the order given. */
  readonly plugins: readonly Plugin[];
}

/** Limits the listed delays, because `maxDeliveries` can be very large. */
const MAX_LISTED_DELAYS = 1_000;
const INVERT_ALL_SOME_NONE = { none: 'all', some: 'some', all: 'none' } as const;
/** Whether the broker can redeliver, for each kind of topic. */
const CAN_REDELIVER_BY_NON_PERSISTENT = { none: [true], some: [true, false], all: [false] } as const;
/** The extremes of the random number range. */
const LOWEST_RANDOM = (): number => 0;
const HIGHEST_RANDOM = (): number => 1 - Number.EPSILON / 2;

/**
 * Asks the plan's backoff for every wait, twice: once with the lowest and once with the highest random number.
 * @param plugins the names of the plugins that apply to the handler.
 */
export function explainHandler(
  plan: HandlerPlan,
  facts: ExplanationSettings,
  plugins: readonly string[] = [],
): HandlerExplanation {
  const [topology] = topologyOf([plan]);
  if (topology === undefined) throw new Error(`handler ${plan.name} has no topology`);
  const waits = retryDelaysOf(plan);
  const rules = explainRules(plan);
  const redacts = typeof plan.redact === 'function' || (plan.redact ?? []).length > 0;
  const values = {
    ...topology,
    concurrency: plan.concurrency,
    batch: plan.batch,
    ...(plan.routing && { routing: explainRouting(plan) }),
    ordering: plan.ordering,
    orderingPromise: describeOrderingGuarantee(plan),
    transactionTimeoutMs: plan.transactional?.timeoutMs,
    ...(groupsTransactions(plan) && { groupsTransactions: true }),
    errorRules: [...plan.onError, ...plan.sharedErrorRules].map(({ errorClass }) => errorClass.name),
    outageRules: plan.outage.map(({ dependency, errors }) => ({ dependency, errors: errors.map(({ name }) => name) })),
    ...(rules.length > 0 && { rules }),
    ...(plugins.length > 0 && { plugins }),
    ...(redacts && { redacts }),
    maxDeliveries: plan.policy.maxDeliveries,
    timeoutMs: plan.timeoutMs,
    abandonAfterMs: plan.abandonAfterMs,
    ackTimeoutMs: plan.ackTimeoutMs,
    delayedDelivery: plan.delaysInClient ? ('client' as const) : ('broker' as const),
    keptByBroker: INVERT_ALL_SOME_NONE[classifyNonPersistentTopics(plan.spec)],
    waits,
    longestHoldMs: maxNackDelayMs(plan.spec.type),
    maxHeld: plan.maxHeld,
    worstCaseMs: maxMsUntilFinalFailure(plan, waits),
    deadLetter: plan.deadLetter,
    onDeadLetter: plan.keyBlocks ? ('block-key' as const) : ('continue' as const),
    orderedNegativeAck: plan.spec.orderedNegativeAck ?? 'disabled',
    deadLetterSubscription: plan.deadLetterSubscription,
    onDeadLetterRefused: deadLetterRejectionRule(plan.onDeadLetterRefused),
    crashes: crashConsequences(plan, waits, facts),
  };
  return { ...values, text: formatExplanation(values) };
}

function retryDelaysOf({ policy, spec, ordering, retry, brokerMayKeepOrder }: HandlerPlan): readonly WaitExplanation[] {
  const where = { type: spec.type, ordering, brokerKeepsOrder: brokerMayKeepOrder };
  const facts = { ...where, republishes: retry !== undefined };
  const kinds = CAN_REDELIVER_BY_NON_PERSISTENT[classifyNonPersistentTopics(spec)].map((canRedeliver) => ({
    ...facts,
    canRedeliver,
  }));
  const count = Math.min(policy.maxDeliveries - 1, MAX_LISTED_DELAYS);
  return Array.from({ length: count }, (_, i) => retryDelayAfter(i + 1, policy, kinds));
}

/** A backoff that fails is replaced for this wait only, as the Settler does. */
function retryDelayAfter(
  afterDelivery: number,
  policy: RedeliveryPolicy,
  kinds: readonly RedeliveryStrategyContext[],
): WaitExplanation {
  const between = ({ backoff }: Pick<RedeliveryPolicy, 'backoff'>, policyFailure?: string): WaitExplanation => {
    const ends = [LOWEST_RANDOM, HIGHEST_RANDOM].map((random) =>
      redeliveryDelayMs({ ...policy, backoff }, afterDelivery, random),
    );
    const strategies = [...new Set(kinds.map(redeliveryStrategy))];
    return { afterDelivery, minMs: Math.min(...ends), maxMs: Math.max(...ends), strategies, policyFailure };
  };
  try {
    return between(policy);
  } catch (error) {
    return between(DEFAULT_REDELIVERY_POLICY, toError(error).message);
  }
}

function maxMsUntilFinalFailure(
  { policy, timeoutMs, abandonAfterMs, batch }: HandlerPlan,
  waits: readonly WaitExplanation[],
): number | undefined {
  if (waits.length < policy.maxDeliveries - 1) return undefined;
  const runMs = timeoutMs === undefined ? 0 : timeoutMs + abandonAfterMs;
  const deliveryMs = (batch?.maxWaitMs ?? 0) + runMs;
  return waits.reduce((sum, { maxMs }) => sum + maxMs, policy.maxDeliveries * deliveryMs);
}

function deadLetterRejectionRule(
  rule: NonNullable<HandlerOptions['onDeadLetterRefused']>,
): HandlerExplanation['onDeadLetterRefused'] {
  return typeof rule === 'function' ? 'function' : rule;
}

function describeOrderingGuarantee(plan: HandlerPlan): string {
  const { spec, ordering, concurrency, batch, deadLetter, keyBlocks, transactional } = plan;
  if (ordering === 'none') return describeUnordered(spec.type, concurrency, batch !== undefined);
  const lane = ordering === 'key' ? 'key' : 'partition';
  const given = deadLetter === 'publish' ? 'dead-lettered' : 'dropped';
  const end = keyBlocks
    ? `was acknowledged (a permanent failure blocks its ${lane} until you release or skip it)`
    : `was acknowledged or ${given}`;
  const others =
    ordering === 'key' ? 'other keys and messages without a key are not blocked' : 'other partitions are not blocked';
  const exception = transactional === undefined ? '' : '; a crash during a transaction can break this order';
  return `messages of one ${lane} run in publish order: each starts only after the previous one ${end}; ${others}${exception}`;
}

function describeUnordered(type: SubscriptionType, concurrency: number, inBatches: boolean): string {
  const [one, many] = inBatches ? ['one batch', ' batches'] : ['one', ''];
  const runs = concurrency === 1 ? `${one} runs at a time` : `up to ${concurrency}${many} run at a time`;
  switch (type) {
    case 'shared':
      return 'none: messages go to any process in any order';
    case 'key-shared':
      return `none: messages of one key go to one process at a time, where ${runs} and later messages overtake a failed one`;
    case 'exclusive':
    case 'failover':
      return `messages start in publish order, ${runs}, and later messages overtake a failed one`;
  }
}
