// Warnings that a developer must see even without a logger. Node prints them to standard error.
import type { Logger } from '../ports/logger.js';

const emittedKeys = new Set<string>();

/** For code that never has a logger, such as a codec. @param subject separates the warnings of one code. */
export function emitWarningOnce(code: string, message: string, subject = ''): void {
  const key = code + subject;
  if (emittedKeys.has(key)) return;
  emittedKeys.add(key);
  process.emitWarning(message, { code });
}

/** Writes to the logger if it accepts warnings, and emits a process warning otherwise. Tests often have a silent logger. */
export function warnVisibly(message: string, logger?: Logger): void {
  if (logger !== undefined && logger.isEnabled?.('warn') !== false) logger.warn(message);
  else process.emitWarning(message, 'PulseworkWarning');
}
