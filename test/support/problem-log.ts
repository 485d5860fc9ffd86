// A logger that keeps warnings and errors as searchable text.
import { inspect } from 'node:util';
import type { LogFields, Logger } from '../../src/ports/logger.js';

export function problemLog(): { readonly logger: Logger; readonly problems: () => string } {
  const lines: string[] = [];
  const keep = (message: string, fields?: LogFields): void =>
    void lines.push(`${message} ${inspect(fields, { breakLength: Infinity })}`);
  const ignore = (): void => undefined;
  return { logger: { debug: ignore, info: ignore, warn: keep, error: keep }, problems: () => lines.join('\n') };
}
