// Validates a handler definition. Problems are returned, so that those of all handlers can be reported together.
import { describeValue, toError } from '../../core/base/errors.js';
import { checkKnownOptionValues, option, optionNames } from '../../core/base/option-table.js';
import { OptionChecker } from '../../core/base/options.js';
import { BATCH_OPTIONS } from '../../core/handler/batch-handler.js';
import type { HandlerDefinition, HandlerOptions } from '../../core/handler/handler-definition.js';
import { supportsIndividualRedelivery } from '../../core/message/subscription-spec.js';
import { isTopic } from '../../core/message/topic.js';
import { addNamespaceToPattern, topicPattern } from '../../core/message/topic-pattern.js';
import type { Transport } from '../../ports/transport.js';
import { Effects } from '../effects/effects.js';
import { Idempotency } from '../effects/idempotent.js';
import { isNonPersistent } from '../state/non-persistent-messages.js';
import { checkBroadcast, subscribedOptionsOf, type SubscribedOptions } from './broadcast-options.js';
import { checkClientOptions } from './client-option-checks.js';
import { formerScopeOf, scopeAsCode } from './former-scope.js';
import { HANDLER_OPTIONS } from './handler-options.js';
import { checkOrdering } from './ordering-checks.js';
import { checkTables } from './table-plans.js';

/** How a definition was made: by `defineHandler`, or by `@Subscribe` on a method. */
export type HandlerDeclarationStyle = 'function' | 'method';

export interface HandlerCheckContext {
  readonly style: HandlerDeclarationStyle;
  readonly fullName: (name: string) => string;
  readonly namespace: string;
  readonly transport: Pick<Transport, 'name' | 'capabilities' | 'reader' | 'readerTransport'>;
}

const HANDLER_OPTION_NAMES = optionNames(HANDLER_OPTIONS);
const batchOptionSpec = option.nested(BATCH_OPTIONS, '{} (all defaults)');

/** The option names to suggest for a misspelling. */
const OPTION_NAMES_BY_STYLE: Readonly<Record<HandlerDeclarationStyle, readonly string[]>> = {
  function: [
    'name',
    'source',
    'subscription',
    'handle',
    'batch',
    'payload',
    'codec',
    ...HANDLER_OPTION_NAMES,
    'when',
    'whenProperty',
  ],
  method: ['subscription', 'batch', 'payload', 'codec', ...HANDLER_OPTION_NAMES, 'when', 'whenProperty'],
};

const VALID_SOURCES_TEXT = 'a topic(), an array of topics, a topic name or { pattern }';

/** All problems of `definition`, as sentences that start with the handler's name. */
export function findHandlerProblems(
  definition: HandlerDefinition,
  { style, ...context }: HandlerCheckContext,
): readonly string[] {
  const { fullName } = context;
  const check = new OptionChecker(handlerLabel(definition.name));
  checkRequiredFields(definition, style, check);
  check.nonEmptyString('name', definition.name);
  check.function('handle', definition.handle);
  if ((definition.source as unknown) !== undefined) checkSource(definition, context, check);
  if (definition.batch !== undefined) batchOptionSpec.check(check, 'batch', definition.batch);
  if (check.object('options', definition.options)) {
    checkOptions(definition.options, style, check);
    checkBroadcast(definition, context.transport, check);
    const options = subscribedOptionsOf(definition.options);
    checkOptionCombinations(options, check);
    checkOrdering(options, context.transport, check);
    checkMessagesPerKey(definition, check);
    checkTopicOptions(options, fullName, check);
    checkClientOptions(options, context.transport, check);
    checkDeduplicationOptions({ ...definition, options }, check);
    checkScope(definition, check);
    checkTransactions({ ...definition, options }, context.transport, check);
    checkTables(options.tables, context, check);
  }
  return check.problems;
}

function handlerLabel(name: unknown): string {
  return typeof name === 'string' && name.trim() !== ''
    ? `handler ${JSON.stringify(name)}`
    : 'a handler without a name';
}

function checkRequiredFields(
  definition: HandlerDefinition,
  style: HandlerDeclarationStyle,
  check: OptionChecker,
): void {
  const own = { name: 'a non-empty string', handle: 'a function', subscription: "the subscription's name" };
  check.required(
    definition,
    style === 'method' ? { source: VALID_SOURCES_TEXT } : { source: VALID_SOURCES_TEXT, ...own },
  );
  if (style === 'function') return check.nonEmptyString('subscription', definition.subscription);
  if (typeof definition.subscription !== 'string' || definition.subscription.trim() === '') {
    check.problem('the subscription name is missing; set "subscription" in @Handler or @Subscribe');
  }
}

function checkSource(
  definition: HandlerDefinition,
  context: Omit<HandlerCheckContext, 'style'>,
  check: OptionChecker,
): void {
  const { fullName } = context;
  const source: unknown = definition.source;
  const hasPayload = definition.payload !== undefined || definition.codec !== undefined;
  if (typeof source === 'string') return checkTopicName(source, fullName, check);
  if (isTopic(source) || Array.isArray(source)) {
    const topics: readonly unknown[] = isTopic(source) ? [source] : source;
    if (topics.length === 0) check.problem('the array of source topics is empty; add at least one topic');
    if (hasPayload) {
      check.problem('"payload" and "codec" only apply to a topic name or pattern; set them in topic() instead');
    }
    for (const [at, topic] of topics.entries()) {
      if (isTopic(topic)) checkTopicName(topic.name, fullName, check);
      else check.problem(`source topics must be created with topic(), item ${at} is ${describeValue(topic)}`);
    }
    return;
  }
  const { pattern } = (typeof source === 'object' && source !== null ? source : {}) as { pattern?: unknown };
  if (pattern instanceof RegExp) return checkPattern(pattern, definition, context, check);
  if (pattern !== undefined) {
    return check.problem(`its pattern must be a RegExp such as /orders-.+/, got ${describeValue(pattern)}`);
  }
  if (source instanceof RegExp) {
    return check.problem(`its source must be ${VALID_SOURCES_TEXT}; write { pattern: ${String(source)} }`);
  }
  check.problem(`its source must be ${VALID_SOURCES_TEXT}, got ${describeValue(source)}`);
}

/** A pattern that matches its own retry or dead letter topic would loop forever. */
function checkPattern(
  pattern: RegExp,
  { options, subscription }: HandlerDefinition,
  { fullName, namespace, transport }: Omit<HandlerCheckContext, 'style'>,
  check: OptionChecker,
): void {
  if (!transport.capabilities.has('pattern-subscriptions')) {
    check.problem(`the ${transport.name} transport cannot subscribe by pattern; list the topics`);
  }
  const problem = topicPattern(pattern, subscription, undefined);
  if (typeof problem === 'string') {
    return check.problem(`its pattern ${problem}, got ${describeValue(String(pattern))}`);
  }
  const parsed = topicPattern(addNamespaceToPattern(pattern, namespace), subscription, undefined);
  if (typeof parsed === 'string') return; // The invalid namespace is reported elsewhere.
  const { retryTopic, deadLetterTopic } = (options as HandlerOptions | undefined) ?? {};
  if (retryTopic === true) {
    check.problem('"retryTopic: true" cannot be used with a pattern; set "retryTopic" to a topic name');
  }
  for (const [option, name] of Object.entries({ retryTopic, deadLetterTopic })) {
    if (typeof name !== 'string' || !isTopicName(name, fullName) || !parsed.matches(fullName(name))) continue;
    check.problem(
      `"${option}" ${name} matches the source pattern ${parsed.displayText}; choose a topic outside the pattern`,
    );
  }
}

function isTopicName(name: string, fullName: (name: string) => string): boolean {
  try {
    fullName(name);
    return true;
  } catch {
    return false;
  }
}

function checkTopicName(name: string, fullName: (name: string) => string, check: OptionChecker): void {
  try {
    fullName(name);
  } catch (error) {
    check.problem(toError(error).message);
  }
}

function checkOptions(options: HandlerOptions, style: HandlerDeclarationStyle, check: OptionChecker): void {
  // The last three names get specific messages below.
  check.unknownOptions(
    options,
    [...HANDLER_OPTION_NAMES, 'batch', 'maxDeliveries', 'backoff'],
    '',
    OPTION_NAMES_BY_STYLE[style],
  );
  for (const name of ['maxDeliveries', 'backoff'].filter((own) => own in options)) {
    check.problem(`${JSON.stringify(name)} belongs to "redelivery"; write redelivery: { ${name} }`);
  }
  if ('batch' in options) check.problem('"batch" is an option of a method; move it from @Handler to its @Subscribe');
  checkKnownOptionValues(HANDLER_OPTIONS, options, check);
}

/** Rejects incompatible options instead of silently weakening them. */
function checkOptionCombinations(options: SubscribedOptions, check: OptionChecker): void {
  const { type = 'shared', ordering = 'none', timeoutMs, abandonAfterMs, retryTopic = false } = options;
  if (retryTopic !== false && (!supportsIndividualRedelivery(type) || ordering !== 'none')) {
    check.problem(
      '"retryTopic" reorders messages, so it cannot be used with "ordering" or with exclusive or failover subscriptions; remove it, or use type "shared" without "ordering"',
    );
  }
  checkAckTimeout(options, check);
  if (abandonAfterMs !== undefined && timeoutMs === undefined) {
    check.problem('"abandonAfterMs" requires "timeoutMs"');
  }
}

/** An ack timeout needs individual redelivery and must exceed the handler timeout. */
function checkAckTimeout(options: SubscribedOptions, check: OptionChecker): void {
  const { type = 'shared', ordering = 'none', timeoutMs = 0, ackTimeoutMs, ackTimeoutBackoff } = options;
  if (ackTimeoutMs === undefined) {
    if (ackTimeoutBackoff !== undefined) check.problem('"ackTimeoutBackoff" requires "ackTimeoutMs"');
    return;
  }
  if (!supportsIndividualRedelivery(type) || ordering !== 'none') {
    check.problem(
      '"ackTimeoutMs" cannot be used with "ordering" or with exclusive or failover subscriptions; use "timeoutMs"',
    );
  }
  if (ackTimeoutMs <= timeoutMs) {
    check.problem(`"ackTimeoutMs" must be above "timeoutMs", got ${ackTimeoutMs} and ${timeoutMs}`);
  }
}

function checkTopicOptions(options: HandlerOptions, fullName: (name: string) => string, check: OptionChecker): void {
  const { onDeadLetterRefused: rule } = options;
  const fallback = typeof rule === 'object' ? (rule as { fallbackTopic?: unknown } | null)?.fallbackTopic : undefined;
  for (const name of [options.deadLetterTopic, options.retryTopic, fallback]) {
    if (typeof name === 'string' && name.trim() !== '') checkTopicName(name, fullName, check);
  }
  for (const topic of Array.isArray(options.publishes) ? options.publishes.filter(isTopic) : []) {
    checkTopicName(topic.name, fullName, check);
  }
}

/** Idempotency would skip a message that has to run again in order, and a quota would be bypassed. */
function checkMessagesPerKey({ options, batch }: HandlerDefinition, check: OptionChecker): void {
  if (((batch as HandlerDefinition['batch'] | null)?.maxMessagesPerKey ?? 1) <= 1) return;
  if ((options.ordering ?? 'none') === 'none') {
    check.problem('"batch.maxMessagesPerKey" requires "ordering"; without it, a batch takes any messages');
  }
  for (const name of ['idempotent', 'fairness'] as const) {
    if (options[name] !== undefined) {
      check.problem(`"batch.maxMessagesPerKey" cannot be combined with "${name}"; remove one of them`);
    }
  }
}

function checkDeduplicationOptions({ options, source, batch }: HandlerDefinition, check: OptionChecker): void {
  const { effects, idempotent, transactional = false } = options;
  if (effects instanceof Effects) {
    if (idempotent !== undefined) check.problem('"effects" already detects duplicates; remove "idempotent"');
    if (transactional !== false) {
      check.problem('"effects" and "transactional" cannot be combined; publish through an outbox, or remove "effects"');
    }
    if (batch !== undefined) check.problem('"effects" uses one transaction per message; remove "batch"');
  }
  // The `key` function is typed for specific topics and must not receive other payloads.
  for (const [name, guard] of Object.entries({ idempotent, effects })) {
    const topics = guard instanceof Idempotency || guard instanceof Effects ? guard.topics : undefined;
    const others = topicNames(source, () => 'a pattern').filter((topic) => topics?.includes(topic) === false);
    if (others.length > 0) {
      check.problem(
        `"${name}" was created for ${topics?.join(', ')}, but the handler also consumes ${others.join(', ')}`,
      );
    }
  }
}

/** The compiler requires a scope too, but only the start can name the one that has the handler's records. */
function checkScope(definition: HandlerDefinition, check: OptionChecker): void {
  const { effects, idempotent } = definition.options;
  for (const [name, guard] of Object.entries({ idempotent, effects })) {
    if (!(guard instanceof Idempotency || guard instanceof Effects) || (guard.scope as unknown) !== undefined) continue;
    check.problem(
      `"${name}" requires "scope", a fixed name that no other handler uses; if the handler was deployed without one, keep its records with ${scopeAsCode(formerScopeOf(definition))}`,
    );
  }
}

function checkTransactions(
  { source, options: { transactional = false, publishes } }: HandlerDefinition,
  { name, capabilities }: HandlerCheckContext['transport'],
  check: OptionChecker,
): void {
  if (transactional === false) return;
  if (!capabilities.has('transactions')) {
    check.problem(
      `"transactional" is not supported by the ${name} transport; use embedded() or wire(), or remove the option`,
    );
  }
  for (const topic of topicNames([source, publishes], (pattern) => pattern.source)) {
    if (isNonPersistent({ topic })) check.problem(`"transactional" requires persistent topics, got ${topic}`);
  }
}

/** The names in an unvalidated source or list of topics. */
function topicNames(source: unknown, patternName: (pattern: RegExp) => string): readonly string[] {
  if (typeof source === 'string') return [source];
  if (isTopic(source)) return [source.name];
  if (Array.isArray(source)) return source.flatMap((each) => topicNames(each, patternName));
  const pattern = (source as { pattern?: unknown } | null | undefined)?.pattern;
  return pattern instanceof RegExp ? [patternName(pattern)] : [];
}
