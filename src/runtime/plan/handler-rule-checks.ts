// Validates `onError`, `outage`, `onDeadLetterRefused`, `idempotent` and `effects`.
import { describeValue, isErrorClass } from '../../core/base/errors.js';
import type { HandlerDefinition } from '../../core/handler/handler-definition.js';
import type { OptionChecker } from '../../core/base/options.js';
import { isTopic } from '../../core/message/topic.js';
import { Effects } from '../effects/effects.js';
import { Idempotency } from '../effects/idempotent.js';

export function checkRefusalRule(rule: unknown, check: OptionChecker): void {
  if (rule === undefined || rule === 'hold' || typeof rule === 'function') return;
  const { fallbackTopic, ...rest } = (typeof rule === 'object' && rule !== null ? rule : {}) as Record<string, unknown>;
  check.unknownOptions(rest, ['fallbackTopic'], 'onDeadLetterRefused.');
  if (typeof fallbackTopic === 'string' && fallbackTopic.trim() !== '') return;
  check.problem(`"onDeadLetterRefused" must be "hold", { fallbackTopic } or a function, got ${describeValue(rule)}`);
}

export function checkErrorRules(rules: unknown, check: OptionChecker): void {
  if (rules === undefined) return;
  if (!Array.isArray(rules))
    return check.problem(`"onError" must be an array of on(ErrorClass, outcome), got ${describeValue(rules)}`);
  for (const [at, rule] of (rules as readonly unknown[]).entries()) {
    const { errorClass, outcome } = (typeof rule === 'object' && rule !== null ? rule : {}) as Record<string, unknown>;
    if (isErrorClass(errorClass) && typeof outcome === 'function') continue;
    check.problem(`"onError" must contain results of on(ErrorClass, outcome), item ${at} is ${describeValue(rule)}`);
  }
}

export function checkOutageRules(rules: unknown, check: OptionChecker): void {
  if (rules === undefined) return;
  if (!Array.isArray(rules))
    return check.problem(`"outage" must be an array of { dependency, errors }, got ${describeValue(rules)}`);
  for (const [at, rule] of (rules as readonly unknown[]).entries()) {
    const name = `outage[${at}]`;
    if (!check.object(name, rule, '{ dependency, errors }')) continue;
    check.required(rule, { dependency: 'the name of the dependency' }, `${name}.`);
    check.unknownOptions(rule, ['dependency', 'errors', 'retryAfterMs'], `${name}.`);
    check.nonEmptyString(`${name}.dependency`, rule['dependency']);
    check.durationMs(`${name}.retryAfterMs`, rule['retryAfterMs']);
    checkErrorClasses(`${name}.errors`, rule['errors'], check);
  }
}

function checkErrorClasses(name: string, classes: unknown, check: OptionChecker): void {
  if (classes === undefined) return;
  if (!Array.isArray(classes))
    return check.problem(`"${name}" must be an array of error classes, got ${describeValue(classes)}`);
  for (const [at, errorClass] of (classes as readonly unknown[]).entries()) {
    if (!isErrorClass(errorClass))
      check.problem(`"${name}" must contain error classes, item ${at} is ${describeValue(errorClass)}`);
  }
}

export function checkIdempotency({ options, source }: HandlerDefinition, check: OptionChecker): void {
  const { idempotent } = options;
  if (idempotent === undefined) return;
  if (!(idempotent instanceof Idempotency))
    return check.problem(`"idempotent" must be created with idempotent(), got ${describeValue(idempotent)}`);
  checkMadeFor('idempotent', idempotent.topics, source, check);
}

export function checkEffects({ options, source, batch }: HandlerDefinition, check: OptionChecker): void {
  const { effects, idempotent, transactional = false } = options;
  if (effects === undefined) return;
  if (!(effects instanceof Effects))
    return check.problem(`"effects" must be created with effects(), got ${describeValue(effects)}`);
  if (idempotent !== undefined) check.problem('"effects" already detects duplicates; remove "idempotent"');
  if (transactional !== false)
    check.problem('"effects" and "transactional" cannot be combined; publish through an outbox, or remove "effects"');
  if (batch !== undefined) check.problem('"effects" uses one transaction per message; remove "batch"');
  checkMadeFor('effects', effects.topics, source, check);
}

/** The `key` function is typed for specific topics and must not receive other payloads. */
function checkMadeFor(
  option: string,
  topics: readonly string[] | undefined,
  source: unknown,
  check: OptionChecker,
): void {
  if (topics === undefined) return;
  const others = namesOf(source).filter((name) => !topics.includes(name));
  if (others.length === 0) return;
  check.problem(`"${option}" was created for ${topics.join(', ')}, but the handler also consumes ${others.join(', ')}`);
}

function namesOf(source: unknown): readonly string[] {
  if (isTopic(source)) return [source.name];
  if (Array.isArray(source)) return source.flatMap(namesOf);
  return [typeof source === 'string' ? source : 'a pattern'];
}
