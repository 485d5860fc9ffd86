// The loggers of `run` and `dev`.
import type { ErrorLogFields } from '../core/outcome/failure-report.js';
import type { Logger } from '../ports/logger.js';
import { consoleLogger, type LogLevel } from '../system/console-logger.js';
import type { Cli } from './cli.js';
import { applicationFrames } from './output.js';

interface LogLine {
  readonly timestamp: string;
  readonly level: string;
  readonly message: string;
  readonly error?: ErrorLogFields | string;
}

export function jsonLogger({ host, out }: Cli): Logger {
  return consoleLogger({
    level: host.env['PULSEWORK_LOG_LEVEL'] as LogLevel | undefined,
    write: (line, level) => (level === 'warn' || level === 'error' ? out.note(line) : out.line(line)),
  });
}

export function readableLogger({ host, out }: Cli, defaultLevel: LogLevel): Logger {
  return consoleLogger({
    level: (host.env['PULSEWORK_LOG_LEVEL'] as LogLevel | undefined) ?? defaultLevel,
    write: (line) => readableLines(JSON.parse(line) as LogLine).forEach((each) => out.line(each)),
  });
}

function readableLines({ timestamp, level, message, error, ...fields }: LogLine): string[] {
  const shown = message === 'handler started' ? briefStartFields(fields) : fields;
  const pairs = Object.entries(shown).map(([name, value]) => `${name}=${valueText(value)}`);
  const head = [new Date(timestamp).toTimeString().slice(0, 8), level.toUpperCase().padEnd(5), message, ...pairs];
  if (error === undefined) return [head.join(' ')];
  if (typeof error === 'string' || typeof error.stack !== 'string')
    return [`${head.join(' ')} error=${valueText(error)}`];
  const causes = error.causes === undefined ? [] : [`  caused by ${error.causes}`];
  return [head.join(' '), `  ${error.name}: ${error.message}`, ...applicationFrames(error.stack), ...causes];
}

/** `pulsework explain` and the JSON log have the retry details. */
function briefStartFields({ handler, subscription, topics }: Readonly<Record<string, unknown>>): object {
  return { handler, subscription, topics };
}

function valueText(value: unknown): string {
  const text = typeof value === 'string' && /^[^\s"]+$/.test(value) ? value : JSON.stringify(value);
  return text.replaceAll(/(?<!non-)persistent:\/\/public\/default\//g, '');
}
