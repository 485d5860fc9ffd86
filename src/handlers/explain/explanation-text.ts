// Formats the `explain` report and the log line for each handler at startup.
import { formatDuration } from '../../core/base/format-duration.js';
import { pluralize } from '../../core/base/pluralize.js';
import type { RedeliveryStrategy } from '../../core/outcome/settlement.js';
import { supportsIndividualRedelivery } from '../../core/message/subscription-spec.js';
import type { LogFields } from '../../ports/logger.js';
import { formatErrorRuleLines } from './error-rules.js';
import type { HandlerExplanation, WaitExplanation } from './explanation-types.js';
import { formatRouteLines } from './routing.js';

type ExplanationData = Omit<HandlerExplanation, 'text'>;

const STRATEGY_DESCRIPTIONS: Readonly<Record<RedeliveryStrategy, string>> = {
  hold: 'delayed nack',
  local: 'kept in memory',
  republish: 'sent to the retry topic',
};

/**
 * Formats one handler as labelled sections.
 * @param crashesAs an earlier handler with the same crash section, to refer to instead of repeating it.
 */
export function formatExplanation(explained: ExplanationData, crashesAs?: string): string {
  const { handler, subscription, isBroadcast, tables = [], plugins } = explained;
  const type = isBroadcast === true ? 'broadcast to every running worker' : explained.type;
  const sections: readonly (readonly [name: string, lines: readonly string[]])[] = [
    ['from', explained.from],
    ['subscription', [`${subscription}, ${type}, ${formatConcurrency(explained)} at a time`]],
    ['tables', tables.map((topic) => `${topic}, which must have caught up before a message runs`)],
    ['routes', formatRouteLines(explained.routing)],
    ['to', formatOutputTopicLines(explained)],
    ['order', [explained.orderingPromise]],
    ['plugins', plugins === undefined ? [] : [plugins.join(', ')]],
    ['errors', formatErrorRuleLines(explained)],
    ['redact', [explained.redacts === true ? 'set' : 'not set']],
    ['deliveries', [formatMaxDeliveriesLine(explained)]],
    ['waits', formatRetryDelayLines(explained)],
    ['deferrals', [formatDeferralsLine(explained)]],
    ['deliverAt', [formatDelayedDeliveryLine(explained)]],
    ['limit', [formatWaitingMessageLimit(explained)]],
    ['last failure', [...formatFinalFailureLines(explained), formatWorstCaseDuration(explained)]],
  ];
  const width = Math.max(...sections.map(([name]) => name.length)) + 2;
  const body = sections.flatMap(([name, lines]) =>
    lines.map((line, i) => `  ${(i === 0 ? name : '').padEnd(width)}${line}`),
  );
  return [handler, ...body, ...formatCrashLines(explained, crashesAs)].join('\n');
}

function formatOutputTopicLines({ to, transactionTimeoutMs, groupsTransactions }: ExplanationData): readonly string[] {
  const where = to === undefined ? ['anywhere'] : to.length === 0 ? ['nowhere'] : to;
  if (transactionTimeoutMs === undefined) return where;
  const limit = formatDuration(transactionTimeoutMs);
  const shared = groupsTransactions ? ', shared with other messages that are ready' : '';
  return [...where, `in one transaction with the acknowledgement${shared} (transaction timeout ${limit})`];
}

function formatCrashLines({ crashes }: ExplanationData, crashesAs: string | undefined): readonly string[] {
  if (crashesAs !== undefined) return [`  if the process crashes: same as ${crashesAs} above`];
  return [
    '  if the process crashes',
    ...crashes.flatMap(({ stage, consequence }) => [`    ${stage}:`, `      ${consequence}`]),
  ];
}

/** The fields of the `handler started` log line. */
export function startupLogFields(explained: HandlerExplanation): LogFields {
  const { handler, subscription, type, ordering, from, maxDeliveries, delayedDelivery } = explained;
  return {
    handler,
    subscription,
    type: explained.isBroadcast === true ? 'broadcast' : type,
    ordering,
    topics: from,
    maxDeliveries,
    waits: formatRetryStrategiesLine(explained),
    deferrals: formatDeferralsLine(explained),
    delayedDelivery,
    givenUp: formatFinalFailureLines(explained)[0],
  };
}

function formatConcurrency({ concurrency, batch }: ExplanationData): string {
  if (batch === undefined) return `${concurrency} ${pluralize(concurrency, 'run')}`;
  const { maxMessages, maxWaitMs } = batch;
  return `${concurrency} ${pluralize(concurrency, 'batch', 'batches')} of up to ${maxMessages} ${pluralize(maxMessages, 'message')} (each waits up to ${formatDuration(maxWaitMs)} to fill)`;
}

function formatMaxDeliveriesLine({ maxDeliveries, timeoutMs, abandonAfterMs, ackTimeoutMs }: ExplanationData): string {
  const most = `${maxDeliveries} at most`;
  const asked =
    ackTimeoutMs === undefined
      ? ''
      : `; the message is redelivered after an ack timeout of ${formatDuration(ackTimeoutMs)}`;
  if (timeoutMs === undefined) return `${most}, no handler timeout${asked}`;
  return `${most}, handler timeout ${formatDuration(timeoutMs)}, abandoned after another ${formatDuration(abandonAfterMs)}${asked}`;
}

/** Consecutive equal delays share a line. */
function formatRetryDelayLines(explained: ExplanationData): readonly string[] {
  if (explained.waits.length === 0) return ['none: a message is delivered once'];
  const lines: string[] = [];
  let start = 0;
  explained.waits.forEach((wait, i) => {
    const next = explained.waits[i + 1];
    if (next !== undefined && isSameRetryDelay(wait, next)) return;
    const first = explained.waits[start]?.afterDelivery ?? 1;
    const which = first === wait.afterDelivery ? `delivery ${first}` : `deliveries ${first} to ${wait.afterDelivery}`;
    lines.push(`after ${which}: ${formatDurationRange(wait)}, ${describeRetryDelay(wait, explained)}`);
    start = i + 1;
  });
  const unlisted = explained.maxDeliveries - 1 - explained.waits.length;
  return unlisted > 0 ? [...lines, `and ${unlisted} more`] : lines;
}

function isSameRetryDelay(a: WaitExplanation, b: WaitExplanation): boolean {
  const sameStrategies = a.strategies.join() === b.strategies.join();
  return a.minMs === b.minMs && a.maxMs === b.maxMs && sameStrategies && hasBackoffFailed(a) === hasBackoffFailed(b);
}

function hasBackoffFailed({ policyFailure }: WaitExplanation): boolean {
  return policyFailure !== undefined;
}

function describeRetryDelay(wait: WaitExplanation, explained: ExplanationData): string {
  const words = wait.strategies.map((strategy) => describeStrategy(strategy, explained)).join(' or ');
  const held = isLongNackDelay(wait, explained) ? ' (consider "retryTopic" for a delay this long)' : '';
  const failure = hasBackoffFailed(wait)
    ? ` (default delay, because the policy failed: ${wait.policyFailure ?? ''})`
    : '';
  return words + held + failure;
}

function describeStrategy(strategy: RedeliveryStrategy, { ordering, orderedNegativeAck }: ExplanationData): string {
  const words = STRATEGY_DESCRIPTIONS[strategy];
  if (strategy !== 'hold' || ordering === 'none' || orderedNegativeAck === 'required') return words;
  return `${words} if the broker supports ordered nacks, otherwise kept in memory`;
}

/** Whether a long delay uses a delayed nack only because there is no retry topic. */
function isLongNackDelay(
  { maxMs }: WaitExplanation,
  { type, ordering, retryLetters, longestHoldMs }: ExplanationData,
): boolean {
  return (
    retryLetters.length === 0 && supportsIndividualRedelivery(type) && ordering === 'none' && maxMs > longestHoldMs
  );
}

/** Groups delays by strategy: `delayed nack (1 s to 8 min 32 s), sent to the retry topic (17 min 4 s)`. */
function formatRetryStrategiesLine(explained: HandlerExplanation): string {
  const byWords = new Map<string, WaitExplanation[]>();
  for (const wait of explained.waits) {
    const words = describeRetryDelay({ ...wait, policyFailure: undefined }, explained);
    byWords.set(words, [...(byWords.get(words) ?? []), wait]);
  }
  if (byWords.size === 0) return 'none: a message is delivered once';
  const parts = [...byWords].map(([words, waits]) => {
    const minMs = Math.min(...waits.map((wait) => wait.minMs));
    const maxMs = Math.max(...waits.map((wait) => wait.maxMs));
    return `${words} (${formatDurationRange({ minMs, maxMs })})`;
  });
  const failure = explained.waits.find(hasBackoffFailed)?.policyFailure;
  return parts.join(', ') + (failure === undefined ? '' : `; using the default because the policy failed: ${failure}`);
}

function formatDeferralsLine({ retryLetters, longestHoldMs }: ExplanationData): string {
  if (retryLetters.length === 0) return 'a deferred message waits in memory';
  return `a deferred message waits in memory; if its delay exceeds ${formatDuration(longestHoldMs)}, it is sent to ${retryLetters.join(', ')}`;
}

function formatDelayedDeliveryLine({ delayedDelivery, type, ordering, keptByBroker }: ExplanationData): string {
  const single = supportsIndividualRedelivery(type);
  if (keptByBroker === 'none') {
    return delayedDelivery === 'client'
      ? 'the worker keeps a delayed message in memory until it is due'
      : 'the delivery time is ignored, because brokers do not delay messages on non-persistent topics';
  }
  if (delayedDelivery === 'client') {
    return single && ordering === 'none'
      ? 'the worker keeps the id of a delayed message and nacks it when it is due'
      : 'the worker keeps a delayed message in memory until it is due';
  }
  return single
    ? 'the broker keeps a delayed message until it is due'
    : `the delivery time is ignored, because brokers do not delay messages on subscription type ${type}`;
}

function formatWaitingMessageLimit({ maxHeld }: ExplanationData): string {
  return `${maxHeld} ${pluralize(maxHeld, 'message')} may wait for a retry or delay in this worker; at that limit, the subscription pauses`;
}

function formatFinalFailureLines(explained: ExplanationData): string[] {
  const lines = formatDeadLetterLines(explained);
  return explained.onDeadLetter === 'continue'
    ? lines
    : [
        'the message stays unacknowledged and blocks its key until you call release() or skip(); after skip():',
        ...lines,
      ];
}

function formatDeadLetterLines({
  deadLetter,
  deadLetters,
  deadLetterSubscription,
  onDeadLetterRefused,
}: ExplanationData): string[] {
  if (deadLetter === 'skip') return ['the message is acknowledged and dropped without a dead letter'];
  if (deadLetter === 'block') {
    return ['the message is not dead-lettered and stays unacknowledged until the worker restarts'];
  }
  const kept =
    deadLetterSubscription === undefined
      ? 'where no initial subscription is created'
      : `where it is retained for subscription ${deadLetterSubscription}`;
  const rule =
    typeof onDeadLetterRefused === 'object'
      ? `goes to ${onDeadLetterRefused.fallbackTopic}`
      : { hold: 'is retried, and the original stays unacknowledged', function: 'is passed to onDeadLetterRefused' }[
          onDeadLetterRefused
        ];
  return [
    `the message is dead-lettered to ${deadLetters.join(', ')}, ${kept}`,
    `a permanently rejected dead letter ${rule}`,
  ];
}

function formatWorstCaseDuration({ worstCaseMs, timeoutMs, maxDeliveries, waits }: ExplanationData): string {
  if (worstCaseMs === undefined) return `the total time is not calculated for ${maxDeliveries} deliveries`;
  const parts = [
    ...(waits.length > 0 || worstCaseMs > 0 ? [formatDuration(worstCaseMs)] : []),
    ...(timeoutMs === undefined ? [`the time of ${maxDeliveries} ${pluralize(maxDeliveries, 'run')}`] : []),
  ];
  return `the last attempt ends at most ${parts.join(' and ')} after the first delivery began, excluding deferrals, outages, pauses, queueing, and delays set by an outcome`;
}

function formatDurationRange({ minMs, maxMs }: Pick<WaitExplanation, 'minMs' | 'maxMs'>): string {
  return minMs === maxMs ? formatDuration(minMs) : `${formatDuration(minMs)} to ${formatDuration(maxMs)}`;
}
