// The check and default of each handler option. Rules that involve several options are in handler-checks.ts.
import { describeValue, isErrorClass } from '../../core/base/errors.js';
import { option, type OptionDefinition, type OptionTable, type WithDefaults } from '../../core/base/option-table.js';
import type { OptionChecker } from '../../core/base/options.js';
import { deliveryPauseOption } from '../../core/handler/delivery-pause.js';
import { fairnessOption } from '../../core/handler/fairness.js';
import type { HandlerOptions, OutageRule } from '../../core/handler/handler-definition.js';
import { tablesOption } from '../../core/handler/table.js';
import { transactionalOption } from '../../core/handler/transactional-options.js';
import { ORDERED_NEGATIVE_ACK_MODES, SUBSCRIPTION_TYPES } from '../../core/message/subscription-spec.js';
import { isTopic } from '../../core/message/topic.js';
import { checkRedact } from '../../core/outcome/redaction.js';
import { suggestBackoffCall, checkRedeliveryPolicy } from '../../core/outcome/redelivery-policy.js';
import { DEAD_LETTER_CHOICES } from '../../core/outcome/settlement.js';
import { MIN_ACK_TIMEOUT_MS } from '../../pulsar/shared/redelivery/ack-timeout-tracker.js';
import { Effects } from '../effects/effects.js';
import { Idempotency } from '../effects/idempotent.js';

export const OUTAGE_RULE_OPTIONS = {
  dependency: option.nonEmptyString({ required: 'the name of the dependency' }),
  errors: arrayOption('error classes', 'error classes', isErrorClass),
  retryAfterMs: option.durationMs(),
} satisfies OptionTable<OutageRule>;

const outageRuleOptionSpec = option.nested(OUTAGE_RULE_OPTIONS, '{ dependency, errors }');

export function checkOutageRules(check: OptionChecker, name: string, rules: unknown): void {
  if (Array.isArray(rules)) {
    for (const [at, rule] of rules.entries()) outageRuleOptionSpec.check(check, `${name}[${at}]`, rule);
  } else check.problem(`"${name}" must be an array of { dependency, errors }, got ${describeValue(rules)}`);
}

export const HANDLER_OPTIONS = {
  type: option.oneOf([...SUBSCRIPTION_TYPES, 'broadcast'], { default: 'shared' }),
  initialPosition: option.oneOf(['earliest', 'latest'], { default: 'earliest' }),
  concurrency: option.positiveInteger({ default: 16 }),
  maxPendingSettlements: option.satisfying(
    '0 or a positive integer',
    (value) => Number.isSafeInteger(value) && Number(value) >= 0,
    { default: 1_000 },
  ),
  maxPendingSettlementBytes: option.positiveInteger({ default: 16 * 1024 * 1024 }),
  ordering: option.oneOf(['none', 'key', 'partition'], { default: 'none' }),
  prefetch: option.positiveInteger(),
  consumer: option.checkedSeparately(),
  redelivery: option.custom((check, _, value) => checkRedeliveryPolicy(value, check)),
  timeoutMs: option.durationMs({ minMs: 1 }),
  abandonAfterMs: option.durationMs(),
  maxHeld: option.positiveInteger({ default: 40_000 }),
  maxHeldBytes: option.positiveInteger({ default: 64 * 1024 * 1024 }),
  maxPayloadBytes: option.positiveInteger(),
  maxLaneMessages: option.positiveInteger({ default: 1_000 }),
  onError: {
    ...arrayOption('on(ErrorClass, outcome)', 'results of on(ErrorClass, outcome)', isErrorRule),
    default: [],
  },
  outage: option.custom(checkOutageRules, { default: [] }),
  idempotent: option.instanceOf('created with idempotent()', Idempotency),
  effects: option.instanceOf('created with effects()', Effects),
  transactional: transactionalOption,
  tables: tablesOption,
  publishes: arrayOption('topics', 'topics created with topic()', isTopic),
  deadLetter: option.oneOf(DEAD_LETTER_CHOICES, { default: 'publish' }),
  onDeadLetter: option.oneOf(['continue', 'block-key'], { default: 'continue' }),
  orderedNegativeAck: option.oneOf(ORDERED_NEGATIVE_ACK_MODES, { default: 'best-effort' }),
  unmatched: option.oneOf(['fail', 'skip'], { default: 'fail' }),
  deadLetterTopic: option.nonEmptyString(),
  deadLetterSubscription: option.custom((check, name, value) => {
    if (value !== false) check.nonEmptyString(name, value);
  }),
  onDeadLetterRefused: option.custom(
    (check, name, rule) => {
      if (rule === 'hold' || typeof rule === 'function') return;
      const fields = asRecordOrEmpty(rule);
      check.unknownOptions(fields, ['fallbackTopic'], `${name}.`);
      if (typeof fields['fallbackTopic'] === 'string' && fields['fallbackTopic'].trim() !== '') return;
      check.problem(`"${name}" must be "hold", { fallbackTopic } or a function, got ${describeValue(rule)}`);
    },
    { default: 'hold' },
  ),
  retryTopic: option.custom(
    (check, name, value) => {
      if (typeof value !== 'boolean') check.nonEmptyString(name, value);
    },
    { default: false },
  ),
  ackTimeoutMs: option.durationMs({ minMs: MIN_ACK_TIMEOUT_MS }),
  ackTimeoutBackoff: option.custom((check, name, value) => check.function(name, value, suggestBackoffCall(value))),
  delayedDelivery: option.oneOf(['client', 'broker', 'auto'], { default: 'auto' }),
  fairness: fairnessOption,
  deliveryPause: deliveryPauseOption,
  redact: option.custom((check, _, value) => checkRedact(value, check)),
  plugins: option.checkedSeparately(),
} satisfies OptionTable<HandlerOptions>;

export type ResolvedHandlerOptions = WithDefaults<HandlerOptions, typeof HANDLER_OPTIONS>;

/** @param items completes "an array of". @param validItems completes "must contain". */
function arrayOption(
  items: string,
  validItems: string,
  isValid: (item: unknown) => boolean,
): OptionDefinition<undefined> {
  return option.custom((check, name, value) => {
    if (!Array.isArray(value)) {
      return check.problem(`"${name}" must be an array of ${items}, got ${describeValue(value)}`);
    }
    for (const [at, item] of value.entries()) {
      if (!isValid(item)) check.problem(`"${name}" must contain ${validItems}, item ${at} is ${describeValue(item)}`);
    }
  });
}

function isErrorRule(rule: unknown): boolean {
  const { errorClass, outcome } = asRecordOrEmpty(rule);
  return isErrorClass(errorClass) && typeof outcome === 'function';
}

function asRecordOrEmpty(value: unknown): Readonly<Record<string, unknown>> {
  return (typeof value === 'object' && value !== null ? value : {}) as Record<string, unknown>;
}
