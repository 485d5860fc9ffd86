// The logging interface. A logger must not throw; the runtime ignores any error from it.

export type LogFields = Readonly<Record<string, unknown>>;

/** The severity of a log line. */
export type LogLineLevel = 'debug' | 'info' | 'warn' | 'error';

export interface Logger {
  /** Lets callers skip building lines for disabled levels. If omitted, all levels are enabled. */
  isEnabled?(level: LogLineLevel): boolean;
  debug(message: string, fields?: LogFields): void;
  info(message: string, fields?: LogFields): void;
  warn(message: string, fields?: LogFields): void;
  error(message: string, fields?: LogFields): void;
}
