// The errors that every OutboxStore reports in the same words.
import { PulseworkError } from '../core/base/errors.js';

export function noOpenTransactionError(): PulseworkError {
  return new PulseworkError(
    'ILLEGAL_STATE',
    'outbox.add needs an open transaction, or a rollback would not remove the message; call it after BEGIN, and let it finish before COMMIT or ROLLBACK',
  );
}
