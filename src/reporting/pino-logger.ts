// Adapts the user's pino instance, or a compatible object, without importing pino.
import { ConfigurationError, describeValue, isError } from '../core/base/errors.js';
import { withUnreportedReads } from '../core/message/rounded-integers.js';
import { errorLogFields } from '../core/outcome/failure-report.js';
import type { LogLineLevel, LogFields, Logger } from '../ports/logger.js';
import { copyFieldsSafely } from './log-fields.js';

type PinoLogMethod = (fields: object, message: string) => void;

/** The required subset of pino 7 or newer. */
export interface PinoLike {
  isLevelEnabled?(level: string): boolean;
  debug: PinoLogMethod;
  info: PinoLogMethod;
  warn: PinoLogMethod;
  error: PinoLogMethod;
}

/**
 * Adapts a pino logger. Errors and their causes are logged in pino's `err` field.
 * @throws ConfigurationError
 * @example
 * const logger = pinoLogger(pino());
 */
export function pinoLogger(pino: PinoLike): Logger {
  const given: unknown = pino;
  if (!isPinoLike(given)) {
    throw new ConfigurationError([`pinoLogger expects a pino logger such as pino(), got ${describeValue(given)}`]);
  }
  const at = (level: LogLineLevel) => (message: string, fields?: LogFields) =>
    withUnreportedReads(() => pino[level](toPinoFields(fields), message));
  return {
    isEnabled: (level) => pino.isLevelEnabled?.(level) ?? true,
    debug: at('debug'),
    info: at('info'),
    warn: at('warn'),
    error: at('error'),
  };
}

function isPinoLike(value: unknown): value is PinoLike {
  if (typeof value !== 'object' || value === null) return false;
  const methods = value as Record<string, unknown>;
  return ['debug', 'info', 'warn', 'error'].every((level) => typeof methods[level] === 'function');
}

/** Field names reserved by pino. */
const RESERVED_FIELD_NAMES: ReadonlySet<string> = new Set(['level', 'time', 'msg']);

function toPinoFields(fields: LogFields | undefined): object {
  const { error, ...rest } = copyFieldsSafely(fields, RESERVED_FIELD_NAMES);
  if (error === undefined) return rest;
  const shown: unknown = isError(error) ? errorLogFields(error) : error;
  // Without a prototype, pino reads the error type from `name` instead of reporting "Object".
  return { ...rest, err: typeof shown === 'object' ? Object.assign(Object.create(null) as object, shown) : shown };
}
