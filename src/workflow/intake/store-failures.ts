// Tells an outage of the workflow store from the failure of one call, without another call.
import { PulseworkError, type ErrorCode } from '../../core/base/errors.js';
import { isDamagedData } from '../../core/formats/damaged-data.js';
import type { StoreOperation } from '../storage/store-calls.js';

const UNAVAILABLE_CODES: readonly ErrorCode[] = [
  'STORE_UNREACHABLE',
  'STORE_FULL',
  'STORE_NOT_WRITABLE',
  'CALL_TIMED_OUT',
];

export function isStoreUnavailable(error: unknown): boolean {
  return error instanceof PulseworkError && UNAVAILABLE_CODES.includes(error.code);
}

/** A store may reject a write because of its content, so a failure of unknown cause counts only for a read. */
export function indicatesOutage({ access }: StoreOperation, error: unknown): boolean {
  // The store has answered. Otherwise the preview of one damaged run would make every run wait for a barrier.
  if (isDamagedData(error)) return false;
  const hasUnknownCause = !(error instanceof PulseworkError) || error.code === 'STORE_FAILED';
  return hasUnknownCause ? access === 'read' : isStoreUnavailable(error);
}
