// Builds the storage key for `idempotent()` and `effects()`.
import { PulseworkError, describeValue } from '../../core/base/errors.js';
import { option, type OptionDefinition } from '../../core/base/option-table.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { eventTypeOf } from '../../core/handler/routing.js';
import type { IdempotencyStore, RecordMatch } from '../../ports/idempotency-store.js';
import { REPLAY_SUFFIX_START, replaySuffix } from '../base/replay-marks.js';

/** Fits a database key column. */
const MAX_KEY_LENGTH = 1_024;
const REUSED_ID_SUFFIX_START = '\tpublished ';

/**
 * The namespace of a handler's idempotency keys: a fixed string that no other handler uses. With `perEventType`, each
 * event type of a handler with routes has its own keys.
 */
export type IdempotencyScope = string | { readonly perEventType: string };

export interface KeyOptions<P> {
  readonly key: (delivery: Delivery<P>) => string;
  readonly scope: IdempotencyScope;
}

export interface IdempotencyKey {
  /** The result of the `key` function. */
  readonly given: string;
  /** Includes the scope. */
  readonly stored: string;
}

export type KeyLookup = Pick<IdempotencyStore, 'name' | 'findRecorded'>;

/** What a rehearsal needs to look up the record of a delivery. */
export interface RecordedKeys<P> {
  readonly store: KeyLookup;
  readonly ttlMs: number;
  /** @throws PulseworkError IDEMPOTENCY_KEY_INVALID */
  keyOf(delivery: Delivery<P>): string;
}

const perEventTypeOption = option.nested(
  { perEventType: option.nonEmptyString({ required: 'the name of the scope' }) },
  'a string or { perEventType }',
);

/** A missing scope is reported at the start, which knows the handler. */
export const scopeOption: OptionDefinition<undefined> = option.custom((check, name, value) => {
  if (typeof value === 'string') check.nonEmptyString(name, value);
  else perEventTypeOption.check(check, name, value);
});

export function scopeNameOf(scope: IdempotencyScope): string {
  return typeof scope === 'string' ? scope : scope.perEventType;
}

/**
 * A `key` for `effects`, for messages that have no id of their own: the topic and the id that the broker gave the message.
 * It recognises a redelivery, a retry and a redrive. It does not recognise a message that was published twice, as after a
 * crash of its producer, or one that comes from another cluster.
 */
export function brokerMessageKey({ topic, originId }: Pick<Delivery, 'topic' | 'originId'>): string {
  return `${topic} ${originId}`;
}

/** @param maker the function to name in errors. @throws PulseworkError IDEMPOTENCY_KEY_INVALID */
export function buildIdempotencyKey<P>(maker: string, options: KeyOptions<P>, delivery: Delivery<P>): IdempotencyKey {
  let key: unknown;
  try {
    key = options.key(delivery);
  } catch (error) {
    throw invalidKeyError(maker, 'threw', error);
  }
  if (typeof key !== 'string') throw invalidKeyError(maker, `must return a string, got ${describeValue(key)}`);
  if (key === '' || key.length > MAX_KEY_LENGTH) {
    throw invalidKeyError(maker, `must return 1 to ${MAX_KEY_LENGTH} characters, got ${key.length}`);
  }
  const { scope } = options;
  const type = typeof scope === 'string' ? undefined : eventTypeOf(delivery);
  const typeSuffix = type === undefined ? '' : `\ttype ${String(type)}`;
  return { given: key, stored: `${scopeNameOf(scope)}\t${key}${typeSuffix}${replaySuffix(delivery)}` };
}

/** The key of a message whose id already has the record of another message. */
export function keyOfReusedId(key: string, publishTimeMs: number): string {
  return `${key}${REUSED_ID_SUFFIX_START}${publishTimeMs}`;
}

/** Includes the records of the key's event types, redrives, replays and later messages with the same id. */
export function recordsOfKey(scope: IdempotencyScope, key: string): RecordMatch {
  const stored = `${scopeNameOf(scope)}\t${key}`;
  return {
    keys: [stored],
    prefixes: ['\ttype ', '\tredrive ', '\trejected ', REUSED_ID_SUFFIX_START, REPLAY_SUFFIX_START].map(
      (suffix) => stored + suffix,
    ),
  };
}

function invalidKeyError(maker: string, rule: string, cause?: unknown): PulseworkError {
  return new PulseworkError('IDEMPOTENCY_KEY_INVALID', `the "key" function of ${maker} ${rule}`, { cause });
}
