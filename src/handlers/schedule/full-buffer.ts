// Describes a buffer that has paused its subscription: the limit that it has reached, and the keys that fill it.
import { truncateErrorText } from '../../core/outcome/failure-report.js';
import { redactText, type Redact } from '../../core/outcome/redaction.js';
import type { DeliveryRecord } from '../state/delivery-record.js';

export const MAX_NAMED_KEYS = 3;

/** An ordering key or a `fairness` group, with its waiting messages. */
export type NamedQueue = readonly [key: string, waiting: readonly DeliveryRecord[]];

export interface FullBuffer {
  /** The name of an option, or `unacknowledged` for the fixed limit on all waiting messages. */
  readonly limit: 'maxHeld' | 'maxHeldBytes' | 'maxLaneMessages' | 'unacknowledged';
  /** Redacted, and the largest first. Empty if retries fill the buffer. */
  readonly keys: readonly { readonly key: string; readonly waiting: number }[];
}

export function describeFullBuffer(
  limit: FullBuffer['limit'],
  queues: readonly NamedQueue[],
  redact: Redact | undefined,
): FullBuffer {
  const sizeOf = (records: readonly DeliveryRecord[]): number =>
    limit === 'maxHeldBytes' ? records.reduce((sum, { payloadBytes }) => sum + payloadBytes, 0) : records.length;
  const keys = queues
    .map(([key, records]) => ({ key, waiting: records.length, size: sizeOf(records) }))
    .sort((a, b) => b.size - a.size)
    .slice(0, MAX_NAMED_KEYS)
    .map(({ key, waiting }) => ({ key: truncateErrorText(redactText(key, redact)), waiting }));
  return { limit, keys };
}
