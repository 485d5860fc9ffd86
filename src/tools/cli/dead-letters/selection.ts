// The options that select dead letters, and the API object that the commands share.
import type { Command } from 'commander';
import { isError } from '../../../core/base/errors.js';
import { withoutUndefined } from '../../../core/base/options.js';
import { pluralize } from '../../../core/base/pluralize.js';
import { DeadLetters } from '../../operations/dead-letters/dead-letters.js';
import type { DeadLetterQuery } from '../../operations/dead-letters/types.js';
import type { LogFields, Logger } from '../../../ports/logger.js';
import { collectValues, parsePointInTime, parsePositiveInteger, rejectRepeatedFilters } from '../arguments.js';
import type { Cli } from '../cli.js';

export interface SelectionFlags extends Omit<
  DeadLetterQuery,
  'ids' | 'key' | 'keys' | 'snapshot' | 'signal' | 'onProgress'
> {
  readonly key?: readonly string[];
}

const FILTER_FLAGS = ['handler', 'topic', 'subscription', 'cause', 'fingerprint', 'search', 'since', 'until'];

export function addTopicOptions(command: Command): Command {
  return command
    .option('--handler <name>', 'only letters of this handler')
    .option('--topic <topic>', 'the dead letter topic (default: those of all handlers)')
    .option('--subscription <name>', 'the subscription on --topic; required without a config');
}

export function addFilterOptions(command: Command, defaultLimit?: number): Command {
  addTopicOptions(command)
    .option('--cause <cause>', 'only this cause, such as poison or redeliveries-exhausted')
    .option('--fingerprint <text>', 'only this fingerprint, as "groups" prints it')
    .option('--key <key>', 'only this message key (repeatable)', collectValues)
    .option('--search <text>', 'only with this text in the id, key or reason')
    .option('--since <time>', 'only failures from this time on: 2h, or 2025-03-01T14:00Z', parsePointInTime)
    .option('--until <time>', 'only failures before this time', parsePointInTime)
    .option('--limit <count>', 'stop after this many letters', parsePositiveInteger, defaultLimit);
  return rejectRepeatedFilters(command, FILTER_FLAGS);
}

/** The flags that have a value. A purge rejects filters without one. */
export function filtersFromFlags(flags: SelectionFlags, ids: readonly string[]): DeadLetterQuery {
  const { handler, cause, fingerprint, key: keys, search, since, until } = flags;
  return withoutUndefined({
    handler,
    cause,
    fingerprint,
    keys,
    search,
    since,
    until,
    ids: ids.length === 0 ? undefined : ids,
  });
}

export function queryFromFlags(cli: Cli, flags: SelectionFlags, ids: readonly string[] = []): DeadLetterQuery {
  const { topic, subscription, limit } = flags;
  return {
    ...filtersFromFlags(flags, ids),
    ...withoutUndefined({ topic, subscription, limit }),
    signal: cli.interruptSignal,
    onProgress: ({ scanned, total, selected }) =>
      cli.out.showProgress(`Scanned ${scanned} of ${total}; ${selected} match`),
  };
}

/** Undefined unless the user named more letters by id than were found. */
export function describeMissingIds(
  ids: readonly string[],
  { limit = Infinity }: SelectionFlags,
  found: number,
): string | undefined {
  const missing = Math.min(new Set(ids).size, limit) - found;
  return missing > 0 ? `found no matching dead letter for ${missing} of the ids` : undefined;
}

export async function openDeadLetters(cli: Cli): Promise<DeadLetters> {
  return new DeadLetters({
    ...(await cli.config()),
    transport: await cli.transport(),
    logger: createStderrFailureLogger(cli),
  });
}

export function formatDeadLetterCount(count: number): string {
  return `${count} ${pluralize(count, 'dead letter')}`;
}

/** Shows warnings and the failures of handlers on standard error. */
export function createStderrFailureLogger({ out }: Cli): Logger {
  const print = (message: string, { handler, reason, error, delayMs }: LogFields = {}): void => {
    const when = typeof delayMs === 'number' ? ` in ${delayMs / 1_000} s` : '';
    const parts = [handler, message + when, reason ?? (isError(error) ? error.message : undefined)];
    const line = parts.filter((part) => typeof part === 'string').join(': ');
    out.printToStderr(line.replaceAll('\n', ' '));
  };
  return {
    isEnabled: (level) => level !== 'debug',
    debug: () => undefined,
    info: (message, fields) => (fields?.['settlement'] === undefined ? undefined : print(message, fields)),
    warn: print,
    error: print,
  };
}
