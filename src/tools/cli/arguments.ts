// Parsers and checks for option values.
import { InvalidArgumentError, type Command } from 'commander';
import { parseIsoTime } from '../../schemas/iso-time.js';
import { systemClock } from '../../system/system-clock.js';
import type { Output } from './output.js';

const MS_BY_UNIT: Readonly<Record<string, number>> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const DURATION_PATTERN = /^(\d+(?:\.\d+)?)(ms|s|m|h|d)$/;
/** A day, or a time with a zone. An operator who leaves out the zone may mean local time. */
const ISO_TIME_PATTERN = /^\d{4}-\d\d-\d\d([T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:?\d\d))?$/;

export function parsePositiveInteger(text: string): number {
  if (!/^[1-9]\d{0,14}$/.test(text)) throw new InvalidArgumentError('Use a whole number of 1 or more.');
  return Number(text);
}

export function parsePort(text: string): number {
  if (!/^\d+$/.test(text) || Number(text) > 65_535) throw new InvalidArgumentError('Use a port from 0 to 65535.');
  return Number(text);
}

export function parseDurationMs(text: string): number {
  const [, amount, unit = ''] = DURATION_PATTERN.exec(text) ?? [];
  const unitMs = MS_BY_UNIT[unit];
  if (unitMs === undefined) throw new InvalidArgumentError('Use a duration such as 500ms, 30s, 15m, 2h or 7d.');
  return Math.round(Number(amount) * unitMs);
}

/** Parses an age such as `2h`, a date in UTC, or an ISO 8601 time with a zone. */
export function parsePointInTime(text: string): Date {
  if (DURATION_PATTERN.test(text)) return new Date(Math.max(0, systemClock.now() - parseDurationMs(text)));
  return parseAbsoluteTime(text, 'an age');
}

/** Like `parsePointInTime`, but a duration counts forward from now. */
export function parseFutureTime(text: string): Date {
  if (DURATION_PATTERN.test(text)) return new Date(systemClock.now() + parseDurationMs(text));
  return parseAbsoluteTime(text, 'a delay');
}

function parseAbsoluteTime(text: string, alternative: string): Date {
  const epochMs = ISO_TIME_PATTERN.test(text) ? parseIsoTime(text.replace(' ', 'T')) : NaN;
  if (!Number.isNaN(epochMs)) return new Date(epochMs);
  throw new InvalidArgumentError(`Use ${alternative} such as 2h, or a time with a zone such as 2025-03-01T14:00Z.`);
}

/** A parser that collects the values of a repeated option. */
export function collectValues(value: string, previous: readonly string[] = []): string[] {
  return [...previous, value];
}

/** Returns a parser that collects a repeated `name=value` option. The last value of a name wins, with a warning. */
export function nameValueCollector(
  out: Output,
): (text: string, previous?: Readonly<Record<string, string>>) => Record<string, string> {
  return (text, previous = {}) => {
    const at = text.indexOf('=');
    if (at < 1) throw new InvalidArgumentError('Use name=value.');
    const name = text.slice(0, at);
    const value = text.slice(at + 1);
    if (Object.hasOwn(previous, name) && previous[name] !== value) {
      out.printToStderr(`warning: ${text} replaces ${name}=${previous[name]}, because a name can have only one value`);
    }
    return { ...previous, [name]: value };
  };
}

/** Rejects a second value for a filter, which could mean either "both" or "instead". For other options the last value wins. */
export function rejectRepeatedFilters(command: Command, names: readonly string[]): Command {
  for (const name of names) {
    const values = new Set<string>();
    command.on(`option:${name}`, (value: string) => {
      values.add(value);
      if (values.size > 1) {
        command.error(`error: --${name} is given more than once; run the command once per value`);
      }
    });
  }
  return command;
}

/** Reads the name or number of a workflow's step. */
export function parseStep(text: string): string | number {
  return /^\d+$/.test(text) ? Number(text) : text;
}
