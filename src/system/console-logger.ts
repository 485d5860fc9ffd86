// Log lines as JSON, one per line: info and below on standard output, warnings and errors on standard error.
import { isError } from '../core/base/errors.js';
import { errorLogFields } from '../core/outcome/failure-report.js';
import { checkOptions, option, type OptionTable } from '../core/base/option-table.js';
import { OptionChecker } from '../core/base/options.js';
import { withUnreportedReads } from '../core/message/rounded-integers.js';
import type { LogFields, Logger } from '../ports/logger.js';
import { systemEnvironment } from './environment.js';
import { UNREADABLE_VALUE_TEXT, copyFieldsSafely } from '../reporting/log-fields.js';
import { systemClock } from './system-clock.js';

export type LogLevel = 'debug' | 'info' | 'warn' | 'error' | 'silent';
export const LOG_LEVELS: readonly LogLevel[] = ['debug', 'info', 'warn', 'error', 'silent'];

export interface ConsoleLoggerOptions {
  /** The minimum level to write. @default the environment variable `PULSEWORK_LOG_LEVEL`, else `info` */
  readonly level?: LogLevel | undefined;
  /** Receives each formatted line. @default standard output and error */
  readonly write?: ((line: string, level: LogLevel) => void) | undefined;
}

/**
 * Creates a logger that writes one JSON object per line.
 * @throws ConfigurationError on an unknown option or level, also one in `PULSEWORK_LOG_LEVEL`.
 * @example
 * const logger = consoleLogger({ level: 'warn' });
 */
export function consoleLogger(options: ConsoleLoggerOptions = {}): Logger {
  checkLoggerOptions(options);
  const threshold = LOG_LEVELS.indexOf(options.level ?? defaultLevel());
  const write = options.write ?? writeToConsole;
  const at = (level: LogLevel) => {
    const enabled = LOG_LEVELS.indexOf(level) >= threshold;
    return (message: string, fields?: LogFields): void => {
      if (enabled) withUnreportedReads(() => write(formatLine(level, message, fields), level));
    };
  };
  return {
    isEnabled: (level) => LOG_LEVELS.indexOf(level) >= threshold,
    debug: at('debug'),
    info: at('info'),
    warn: at('warn'),
    error: at('error'),
  };
}

const CONSOLE_LOGGER_OPTIONS = {
  level: option.oneOf(LOG_LEVELS),
  write: option.function(),
} satisfies OptionTable<ConsoleLoggerOptions>;

function checkLoggerOptions(options: ConsoleLoggerOptions): void {
  const check = new OptionChecker('consoleLogger');
  if (check.object('options', options)) checkOptions(CONSOLE_LOGGER_OPTIONS, options, check);
  check.oneOf('PULSEWORK_LOG_LEVEL', systemEnvironment.getVariable('PULSEWORK_LOG_LEVEL'), LOG_LEVELS);
  check.throwIfAny();
}

function defaultLevel(): LogLevel {
  return (systemEnvironment.getVariable('PULSEWORK_LOG_LEVEL') as LogLevel | undefined) ?? 'info';
}

function writeToConsole(line: string, level: LogLevel): void {
  if (level === 'warn' || level === 'error') console.error(line);
  else console.log(line);
}

/** Reserved field names. */
const RESERVED_FIELD_NAMES: ReadonlySet<string> = new Set(['level', 'message', 'timestamp']);

function formatLine(level: LogLevel, message: string, fields: LogFields | undefined): string {
  const timestamp = new Date(systemClock.now()).toISOString();
  const parts = Object.entries({
    level,
    message,
    ...copyFieldsSafely(fields, RESERVED_FIELD_NAMES),
    timestamp,
  }).flatMap(([name, value]) => {
    const text = safeStringify(value);
    return text === undefined ? [] : [`${JSON.stringify(name)}:${text}`];
  });
  return `{${parts.join(',')}}`;
}

/** Undefined for what JSON leaves out, such as a function. */
function safeStringify(value: unknown): string | undefined {
  try {
    return JSON.stringify(value, createCycleSafeReplacer());
  } catch {
    return JSON.stringify(UNREADABLE_VALUE_TEXT);
  }
}

/** Replaces only true cycles, not repeated references. */
function createCycleSafeReplacer(): (this: unknown, key: string, value: unknown) => unknown {
  const path: unknown[] = [];
  return function shown(this: unknown, key: string, value: unknown): unknown {
    // `value` is the result of `toJSON`, which for the error of an HTTP client can include the request's credentials.
    const original = (this as Record<string, unknown>)[key];
    if (isError(original)) return errorLogFields(original);
    if (typeof value === 'bigint') return value.toString();
    if (typeof value !== 'object' || value === null) return value;
    // `this` is the parent of the value. Unwind the path to it.
    while (path.length > 0 && path.at(-1) !== this) path.pop();
    if (path.includes(value)) return '[circular]';
    path.push(value);
    return value;
  };
}
