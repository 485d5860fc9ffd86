// Exit codes, and the error that selects one.
import { PulseworkError } from '../../core/base/errors.js';
import { InputError } from '../operations/text-lines.js';

export const EXIT = { ok: 0, failed: 1, usage: 2, connection: 3, interrupted: 130 } as const;
export type ExitCode = (typeof EXIT)[keyof typeof EXIT];

export const EXIT_CODES_HELP: string = `Exit codes:
  0    success
  1    the operation failed, found a problem or was declined
  2    invalid arguments, configuration or input
  3    the broker is unreachable or denied access
  130  interrupted before the work was complete`;

/** A failure that is printed without a stack trace. */
export class CliError extends Error {
  override readonly name = 'CliError';
  readonly exitCode: ExitCode;

  constructor(message: string, exitCode: ExitCode = EXIT.failed) {
    super(message);
    this.exitCode = exitCode;
  }
}

const EXIT_CODE_BY_ERROR_CODE: Partial<Record<PulseworkError['code'], ExitCode>> = {
  CONFIGURATION_INVALID: EXIT.usage,
  TOPIC_NAME_INVALID: EXIT.usage,
  MESSAGE_ID_INVALID: EXIT.usage,
  WORKFLOW_VALUE_INVALID: EXIT.usage,
  // The cause describes the workflow or the handler, not this command.
  HANDLER_REQUESTED_STOP: EXIT.failed,
  WORKFLOW_FAILED: EXIT.failed,
  CONNECTION_LOST: EXIT.connection,
  AUTHENTICATION_FAILED: EXIT.connection,
  NOT_ALLOWED: EXIT.connection,
};

export function exitCodeOf(error: unknown): ExitCode {
  if (error instanceof CliError) return error.exitCode;
  if (error instanceof InputError) return EXIT.usage;
  if (!(error instanceof PulseworkError)) return EXIT.failed;
  return EXIT_CODE_BY_ERROR_CODE[error.code] ?? exitCodeOf(error.cause);
}
