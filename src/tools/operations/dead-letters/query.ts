// Validates queries and matches letters against them.
import { describeValue } from '../../../core/base/errors.js';
import { checkOptionsArgument, option, type OptionTable } from '../../../core/base/option-table.js';
import { OptionChecker } from '../../../core/base/options.js';
import { isValidTime, toDate } from '../../../core/base/temporal.js';
import { parseMessageId } from '../../../core/message/message-id.js';
import type { Redact } from '../../../core/outcome/redaction.js';
import { truncateLetterText, type StoredLetter } from './stored-letter.js';
import type { DeadLetter, DeadLetterQuery, PurgeOptions, RedriveOptions, RedriveRoute } from './types.js';
import { escapeText } from '../escape-text.js';
import { loggedIdsOf } from '../trace-id.js';
import { maskText } from '../mask-text.js';

export const REDRIVE_ROUTES: readonly RedriveRoute[] = ['handler', 'retry-topic', 'source'];

/**
 * Makes `search` read the texts as the dashboard masks them, so that it selects the letters that the page lists. Any
 * other search must find a letter whatever the other handlers hide.
 */
export const SEARCHES_MASKED_TEXT: unique symbol = Symbol('searches masked text');

/** Makes `groups` return each fingerprint masked. It is derived from the masked reason, which a caller cannot do. */
export const MASKS_FINGERPRINTS: unique symbol = Symbol('masks fingerprints');

const EXACT_MATCH_FILTER_NAMES = ['handler', 'cause', 'key'] as const;
const FILTER_NAMES = [...EXACT_MATCH_FILTER_NAMES, 'keys', 'fingerprint', 'search', 'ids', 'since', 'until'] as const;

export const dateOption: OptionTable<DeadLetterQuery>['since'] = option.satisfying(
  'a valid Date',
  (time) => isValidTime(time) && toDate(time).getTime() >= 0,
);

const READ_OPTIONS = {
  handler: option.custom((check, name, value) => check.nonEmptyString(name, value ?? undefined)),
  cause: option.nonEmptyString(),
  key: option.checkedSeparately(),
  keys: option.satisfying(
    'an array of one or more strings',
    (keys) => Array.isArray(keys) && keys.length > 0 && keys.every((key) => typeof key === 'string'),
  ),
  fingerprint: option.checkedSeparately(),
  search: option.nonEmptyString(),
  ids: option.checkedSeparately(),
  since: dateOption,
  until: dateOption,
  topic: option.nonEmptyString(),
  subscription: option.nonEmptyString(),
  limit: option.positiveInteger(),
  snapshot: option.custom((check, name, value) => void check.object(name, value)),
  signal: option.checkedSeparately(),
  onProgress: option.function(),
} satisfies OptionTable<DeadLetterQuery>;

const PURGE_OPTIONS = {
  ...READ_OPTIONS,
  dryRun: option.checkedSeparately(),
  all: option.boolean(),
} satisfies OptionTable<PurgeOptions>;

const REDRIVE_OPTIONS = {
  ...READ_OPTIONS,
  dryRun: option.checkedSeparately(),
  via: option.checkedSeparately(),
  allowReordering: option.boolean(),
  ratePerSecond: option.checkedSeparately(),
  maxDeliveries: option.checkedSeparately(),
  payload: option.checkedSeparately(),
} satisfies OptionTable<RedriveOptions>;

const OPTIONS_BY_CALL = { list: READ_OPTIONS, groups: READ_OPTIONS, purge: PURGE_OPTIONS, redrive: REDRIVE_OPTIONS };

/** Rejects unknown options, because a misspelled filter would select every letter. @throws ConfigurationError */
export function checkQuery(call: 'list' | 'groups' | 'purge' | 'redrive', query: RedriveOptions): void {
  const check = new OptionChecker(call);
  checkOptionsArgument(OPTIONS_BY_CALL[call], query, check);
  if (query.subscription !== undefined && query.topic === undefined) check.problem('"subscription" requires "topic"');
  if (query.key !== undefined && query.keys !== undefined) check.problem('pass "key" or "keys", not both');
  if (!Array.isArray(query.ids ?? [])) check.problem('"ids" must be an array of dead letter ids');

  checkRedriveOrPurgeOptions(query, check);
  if (call === 'purge') checkPurgeFilterHasValue(query, check);
  check.throwIfAny();
  for (const id of query.ids ?? []) parseMessageId(id);
}

/** A script whose variable is unset must not delete every letter. */
function checkPurgeFilterHasValue(query: PurgeOptions, check: OptionChecker): void {
  const filters = FILTER_NAMES.filter((name) => name in query);
  const named = filters.length === 0 && 'topic' in query ? (['topic'] as const) : filters;
  const hasValue = (name: keyof DeadLetterQuery): boolean =>
    name === 'handler' ? query.handler !== undefined : (query[name] ?? undefined) !== undefined;
  if (query.all === true || named.some(hasValue)) return;
  if (named.length === 0) {
    return check.problem('nothing is selected; pass "ids" or a filter, or "all" to purge every letter');
  }
  const names = named.map((name) => `"${name}"`).join(', ');
  check.problem(`no filter has a value (${names}); set one, or pass "all" to purge every letter`);
}

function checkRedriveOrPurgeOptions(options: RedriveOptions, check: OptionChecker): void {
  const { ratePerSecond: rate = 1 } = options;
  check.boolean('dryRun', options.dryRun);
  check.oneOf('via', options.via, REDRIVE_ROUTES);
  check.positiveInteger('maxDeliveries', options.maxDeliveries);
  if (!Number.isFinite(rate) || rate <= 0) {
    check.problem(`"ratePerSecond" must be a positive number, got ${describeValue(rate)}`);
  }
  if (options.payload !== undefined && options.ids?.length !== 1) {
    check.problem('"payload" replaces the payload of a single letter; pass exactly one id');
  }
}

/** Applies every filter except `ids` and `limit`. */
export function createLetterMatcher(query: DeadLetterQuery): (letter: StoredLetter) => boolean {
  const { since, until, fingerprint, search } = query;
  const fields = EXACT_MATCH_FILTER_NAMES.filter((field) => query[field] !== undefined);
  const keys = query.keys && new Set<string | undefined>(query.keys);
  const ruleOf = (letter: StoredLetter): Redact | undefined =>
    SEARCHES_MASKED_TEXT in query ? letter.redactRule : letter.ownRedactRule;
  return (letter) =>
    fields.every((field) => (letter[field] ?? null) === query[field]) &&
    (keys === undefined || keys.has(letter.key)) &&
    (fingerprint === undefined || hasFingerprint(letter, fingerprint)) &&
    (search === undefined || matchesSearch(searchedFields(letter, ruleOf(letter)), search)) &&
    (since === undefined || letter.failedAtMs >= toDate(since).getTime()) &&
    (until === undefined || letter.failedAtMs < toDate(until).getTime());
}

/** Also accepts the fingerprint as a table prints it. */
function hasFingerprint(letter: StoredLetter, wanted: string): boolean {
  const isWanted = (text: string): boolean => wanted === text || wanted === escapeText(text).trim();
  if (wanted === letter.storedFingerprint || isWanted(letter.fingerprint)) return true;
  return letter.redactRule !== undefined && isWanted(letter.redactedFingerprint);
}

export interface SearchedFields extends Pick<DeadLetter, 'id' | 'key' | 'reason'> {
  /** The ids of the original message. They match only as a whole. */
  readonly loggedIds: readonly string[];
}

export function searchedFields(letter: StoredLetter, rule: Redact | undefined): SearchedFields {
  const { id, key, reason } = letter;
  const shown = (text: string): string => truncateLetterText(maskText(text, rule));
  return {
    id,
    loggedIds: [letter.originId, ...loggedIdsOf(letter.message.properties)].map(shown),
    key: key && shown(key),
    reason: reason && shown(reason),
  };
}

export function matchesSearch({ id, key, reason, loggedIds }: SearchedFields, search: string): boolean {
  const wanted = search.toLowerCase();
  return loggedIds.includes(search) || [id, key, reason].some((text) => text?.toLowerCase().includes(wanted));
}
