// The errors that all effect stores share.
import { PulseworkError } from '../core/base/errors.js';

export function rolledBackByHandlerError(storeName: string): PulseworkError {
  const rule =
    'the handler must not roll back its effects transaction; throw an error or return a failure outcome instead';
  return new PulseworkError('STORE_FAILED', `store "${storeName}": ${rule}`);
}
