// The errors that all effect stores share.
import { PulseworkError } from '../core/base/errors.js';

export function rolledBackByHandlerError(storeName: string): PulseworkError {
  const rule =
    'the transaction was rolled back through tx, so nothing of this attempt commits; to go on after a failed transaction() of a query library, wrap all the work in one outer transaction()';
  return new PulseworkError('STORE_FAILED', `store "${storeName}": ${rule}`);
}

/** For code that has kept a rolled-back `tx`. It would otherwise go on without its write. */
export function keptTxError(storeName: string): PulseworkError {
  const rule =
    'this tx belongs to an earlier message or step, which was rolled back; do not keep tx, or a query library that wraps it';
  return new PulseworkError('ILLEGAL_STATE', `store "${storeName}": ${rule}`);
}
