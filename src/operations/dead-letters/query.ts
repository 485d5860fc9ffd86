// Validates queries and matches letters against them.
import { describeValue } from '../../core/base/errors.js';
import { OptionChecker } from '../../core/base/options.js';
import { parseMessageId } from '../../core/message/message-id.js';
import type { StoredLetter } from './stored-letter.js';
import type { DeadLetterQuery, RedriveOptions, RedriveRoute } from './types.js';

export const REDRIVE_ROUTES: readonly RedriveRoute[] = ['handler', 'retry-topic', 'source'];

const EXACT_FILTERS = ['handler', 'cause', 'fingerprint', 'key'] as const;
const READ_OPTIONS = [
  ...EXACT_FILTERS,
  'topic',
  'subscription',
  'ids',
  'since',
  'until',
  'limit',
  'snapshot',
  'signal',
  'onProgress',
];
const NAMES = {
  list: READ_OPTIONS,
  groups: READ_OPTIONS,
  purge: [...READ_OPTIONS, 'dryRun'],
  redrive: [...READ_OPTIONS, 'dryRun', 'via', 'ratePerSecond', 'maxDeliveries', 'payload'],
};

/** Rejects unknown options, because a misspelled filter would select every letter. @throws ConfigurationError */
export function checkQuery(call: 'list' | 'groups' | 'purge' | 'redrive', query: RedriveOptions): void {
  const check = new OptionChecker(call);
  check.options(query, NAMES[call]);
  check.throwIfAny();
  for (const name of ['topic', 'subscription', 'cause'] as const) check.nonEmptyString(name, query[name]);
  check.nonEmptyString('handler', query.handler ?? undefined);
  for (const name of ['since', 'until'] as const) {
    const time: unknown = query[name];
    if (time !== undefined && !(time instanceof Date && time.getTime() >= 0))
      check.problem(`"${name}" must be a valid Date, got ${describeValue(time)}`);
  }
  if (query.subscription !== undefined && query.topic === undefined) check.problem('"subscription" requires "topic"');
  if (!Array.isArray(query.ids ?? [])) check.problem('"ids" must be an array of dead letter ids');
  if (query.snapshot !== undefined) check.object('snapshot', query.snapshot);
  check.positiveInteger('limit', query.limit);
  check.function('onProgress', query.onProgress);
  checkChange(query, check);
  check.throwIfAny();
  for (const id of query.ids ?? []) parseMessageId(id);
}

function checkChange(options: RedriveOptions, check: OptionChecker): void {
  const { ratePerSecond: rate = 1 } = options;
  check.boolean('dryRun', options.dryRun);
  check.oneOf('via', options.via, REDRIVE_ROUTES);
  check.positiveInteger('maxDeliveries', options.maxDeliveries);
  if (!Number.isFinite(rate) || rate <= 0)
    check.problem(`"ratePerSecond" must be a positive number, got ${describeValue(rate)}`);
  if (options.payload !== undefined && options.ids?.length !== 1)
    check.problem('"payload" replaces the payload of a single letter; pass exactly one id');
}

/** Applies every filter except `ids` and `limit`. */
export function matcher(query: DeadLetterQuery): (letter: StoredLetter) => boolean {
  const { since, until } = query;
  const fields = EXACT_FILTERS.filter((field) => query[field] !== undefined);
  return (letter) =>
    fields.every((field) => (letter[field] ?? null) === query[field]) &&
    (since === undefined || letter.failedAtMs >= since.getTime()) &&
    (until === undefined || letter.failedAtMs < until.getTime());
}
