// The logger of an extension such as the workflow engine, which has a `redact` option of its own.
import type { Redact } from '../../core/outcome/redaction.js';
import type { Logger } from '../../ports/logger.js';
import { withOwnRedaction } from '../../reporting/redacting-logger.js';
import type { ResolvedRuntimeOptions } from '../plan/runtime-options.js';

/** The `redact` options of the application's handlers do not apply to its lines. */
export function createExtensionLog(
  { unredactedLogger }: Pick<ResolvedRuntimeOptions, 'unredactedLogger'>,
  redact: Redact | undefined,
): Logger {
  return redact === undefined ? unredactedLogger : withOwnRedaction(unredactedLogger, redact);
}
