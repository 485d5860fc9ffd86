// A broadcast handler runs like an Exclusive one whose subscription is private to its process. This file rejects the
// options that need a shared or durable subscription.
import type { OptionChecker } from '../../core/base/options.js';
import type { HandlerDefinition, HandlerOptions } from '../../core/handler/handler-definition.js';
import type { SubscriptionType } from '../../core/message/subscription-spec.js';
import { checkTransportHasReaders, type ReaderSupport } from './table-plans.js';

const SHARED_STORE_REASON = 'only the first worker would run the handler';
const NO_DEAD_LETTERS_REASON = 'every worker would publish its own dead letter';
const NO_REDELIVERY_REASON = 'the broker does not redeliver a broadcast';

const REASON_BY_REJECTED_OPTION = {
  idempotent: SHARED_STORE_REASON,
  effects: SHARED_STORE_REASON,
  transactional: 'a broadcast has no acknowledgement to commit',
  retryTopic: 'a retry would reach only one worker',
  ackTimeoutMs: NO_REDELIVERY_REASON,
  deadLetterTopic: NO_DEAD_LETTERS_REASON,
  deadLetterSubscription: NO_DEAD_LETTERS_REASON,
  onDeadLetterRefused: NO_DEAD_LETTERS_REASON,
} satisfies Partial<Record<keyof HandlerOptions, string>>;

const REJECTED_VALUES = [
  ['deadLetter', 'publish', NO_DEAD_LETTERS_REASON],
  ['deadLetter', 'block', NO_REDELIVERY_REASON],
  ['onDeadLetter', 'block-key', NO_REDELIVERY_REASON],
  ['delayedDelivery', 'broker', 'the broker does not delay a broadcast'],
] as const;

const REJECTED_CONSUMER_OPTIONS = ['priorityLevel', 'subscriptionProperties', 'replicateSubscriptionState'] as const;

export function isBroadcast({ type }: HandlerOptions): boolean {
  return type === 'broadcast';
}

export function checkBroadcast(
  { options, source }: HandlerDefinition,
  transport: ReaderSupport,
  check: OptionChecker,
): void {
  if (!isBroadcast(options)) return;
  const reject = (what: string, reason: string): void =>
    check.problem(`"${what}" cannot be used with type "broadcast", because ${reason}; remove it`);
  checkTransportHasReaders('type "broadcast"', transport, check);
  if (source instanceof Object && 'pattern' in source) {
    check.problem('type "broadcast" cannot subscribe by pattern; list the topics');
  }
  for (const [name, reason] of Object.entries(REASON_BY_REJECTED_OPTION)) {
    if (isSet(options[name as keyof HandlerOptions])) reject(name, reason);
  }
  for (const [name, value, reason] of REJECTED_VALUES) if (options[name] === value) reject(`${name}: ${value}`, reason);
  for (const name of REJECTED_CONSUMER_OPTIONS) {
    if (isSet(options.consumer?.[name])) reject(`consumer.${name}`, 'each worker has a temporary subscription');
  }
}

export interface SubscribedOptions extends HandlerOptions {
  readonly type?: SubscriptionType | undefined;
}

/** The options that the pipeline runs with. For a broadcast, they omit those that `checkBroadcast` rejects. */
export function subscribedOptionsOf(options: HandlerOptions): SubscribedOptions {
  if (!isBroadcast(options)) return options as SubscribedOptions;
  const kept = Object.entries(options).filter(([name]) => !Object.hasOwn(REASON_BY_REJECTED_OPTION, name));
  const { initialPosition = 'latest' } = options;
  return {
    ...Object.fromEntries(kept),
    type: 'exclusive',
    initialPosition,
    deadLetter: 'skip',
    onDeadLetter: 'continue',
  };
}

function isSet(value: unknown): boolean {
  return value !== undefined && value !== false;
}
