// Applies `redact` to the fields of a log line that hold the text of an error.
import { isError } from '../core/base/errors.js';
import { tryRead } from '../core/base/try-read.js';
import { errorLogFields, redactorFor, truncateErrorText } from '../core/outcome/failure-report.js';
import {
  copyWithRedaction,
  hasCustomFields,
  keepSubcode,
  mayHoldRedactedText,
} from '../core/outcome/redacted-error.js';
import type { Redact } from '../core/outcome/redaction.js';
import type { LogFields, LogLineLevel, Logger } from '../ports/logger.js';
import { copyFieldsSafely } from './log-fields.js';
import { outageCodeOf } from './outage-logger.js';
import type { RedactRules } from './redact-rules.js';

const TEXT_FIELDS: readonly string[] = ['reason', 'problem', 'error'];
const NO_RESERVED_NAMES: ReadonlySet<string> = new Set();

/** The logger of one handler, or of the workflows. With `redact`, an error becomes a plain object. */
export function withOwnRedaction(logger: Logger, redact: Redact | undefined): Logger {
  return new RedactingLogger(logger, (fields) => {
    if (!hasErrorText(fields)) return fields;
    const shown = withRedactedTexts(fields, redact);
    const { error } = fields;
    if (redact !== undefined && isError(error)) {
      shown['error'] = keepOutageCode(keepSubcode(errorLogFields(error, redact), error), error);
    }
    return shown;
  });
}

/**
 * The logger of the parts that serve all handlers, such as plugins, resolvers, the transport and the outbox relay. An
 * error stays an Error, and is the same object unless it has something to hide.
 */
export function withSharedRedaction(logger: Logger, rules: RedactRules): Logger {
  const redactFields = (given: LogFields): LogFields => {
    // Plugins write to this logger, and their fields can have getters that throw.
    if (rules.isEmpty || tryRead(() => hasErrorText(given)) === false) return given;
    const fields = copyFieldsSafely(given, NO_RESERVED_NAMES);
    const { redact, isOwn } = rules.ruleFor(fields);
    if (redact === undefined) return given;
    const shown = withRedactedTexts(fields, redact);
    const { error } = fields;
    if (isError(error) && ((isOwn && hasCustomFields(error)) || mayHoldRedactedText(error, redact))) {
      shown['error'] = keepOutageCode(copyWithRedaction(error, redact), error);
    }
    return shown;
  };
  return new RedactingLogger(logger, redactFields);
}

/** A logger without `isEnabled` gets a line for each message, so this check must be cheap. */
function hasErrorText({ reason, problem, error }: LogFields): boolean {
  return reason !== undefined || problem !== undefined || error !== undefined;
}

function withRedactedTexts(fields: LogFields, redact: Redact | undefined): Record<string, unknown> {
  const redacted = redactorFor(fields['error'], redact);
  const shown: Record<string, unknown> = { ...fields };
  for (const name of TEXT_FIELDS) {
    const text = fields[name];
    if (typeof text === 'string') shown[name] = name === 'reason' ? truncateErrorText(redacted(text)) : redacted(text);
  }
  return shown;
}

/** `OutageLogger` limits lines by this code, which a `redact` function may have replaced like any other text. */
function keepOutageCode(shown: object, original: Error): object {
  const code = outageCodeOf(original);
  return code === undefined ? shown : Object.assign(shown, { code });
}

class RedactingLogger implements Logger {
  readonly #logger: Logger;
  readonly #redactFields: (fields: LogFields) => LogFields;

  constructor(logger: Logger, redactFields: (fields: LogFields) => LogFields) {
    this.#logger = logger;
    this.#redactFields = redactFields;
  }

  isEnabled(level: LogLineLevel): boolean {
    return this.#logger.isEnabled?.(level) ?? true;
  }

  debug(message: string, fields?: LogFields): void {
    this.#logger.debug(message, fields && this.#redactFields(fields));
  }

  info(message: string, fields?: LogFields): void {
    this.#logger.info(message, fields && this.#redactFields(fields));
  }

  warn(message: string, fields?: LogFields): void {
    this.#logger.warn(message, fields && this.#redactFields(fields));
  }

  error(message: string, fields?: LogFields): void {
    this.#logger.error(message, fields && this.#redactFields(fields));
  }
}
