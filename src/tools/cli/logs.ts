// The loggers of `run` and `dev`.
import type { ErrorLogFields } from '../../core/outcome/failure-report.js';
import type { Logger } from '../../ports/logger.js';
import { LIFECYCLE_LOGS } from '../../handlers/base/lifecycle-logs.js';
import { consoleLogger, type LogLevel } from '../../system/console-logger.js';
import type { Cli } from './cli.js';
import type { ProcessHost } from './host.js';
import { applicationStackFrames } from './output.js';

interface LogLine {
  readonly timestamp: string;
  readonly level: string;
  readonly message: string;
  readonly error?: ErrorLogFields | string | null;
}

export function jsonLogger({ host, out }: Cli): Logger {
  return consoleLogger({
    level: configuredLevel(host),
    write: (line, level) => (level === 'warn' || level === 'error' ? out.printToStderr(line) : out.printLine(line)),
  });
}

export function readableLogger({ host, out }: Cli, defaultLevel: LogLevel): Logger {
  return consoleLogger({
    level: configuredLevel(host) ?? defaultLevel,
    write: (line) => formatReadableLines(JSON.parse(line) as LogLine).forEach((each) => out.printLine(each)),
  });
}

/** Empty counts as unset. `consoleLogger` checks the value. */
function configuredLevel({ env }: ProcessHost): LogLevel | undefined {
  return (env['PULSEWORK_LOG_LEVEL'] || undefined) as LogLevel | undefined;
}

function formatReadableLines({ timestamp, level, message, error, ...fields }: LogLine): string[] {
  const shown = message === LIFECYCLE_LOGS.handlerStarted ? pickHandlerStartedFields(fields) : fields;
  const pairs = Object.entries(shown).map(([name, value]) => `${name}=${formatFieldValue(value)}`);
  const head = [new Date(timestamp).toTimeString().slice(0, 8), level.toUpperCase().padEnd(5), message, ...pairs];
  if (error === undefined) return [head.join(' ')];
  if (typeof error === 'string' || typeof error?.stack !== 'string') {
    return [`${head.join(' ')} error=${formatFieldValue(error)}`];
  }
  const causes = error.causes === undefined ? [] : [`  caused by ${error.causes}`];
  return [head.join(' '), `  ${error.name}: ${error.message}`, ...applicationStackFrames(error.stack), ...causes];
}

/** `pulsework explain` and the JSON log have the retry details. */
function pickHandlerStartedFields({ handler, subscription, topics }: Readonly<Record<string, unknown>>): object {
  return { handler, subscription, topics };
}

function formatFieldValue(value: unknown): string {
  const text = typeof value === 'string' && /^[^\s"]+$/.test(value) ? value : JSON.stringify(value);
  return text.replaceAll(/(?<!non-)persistent:\/\/public\/default\//g, '');
}
