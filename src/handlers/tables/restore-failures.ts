// Decides what a failed `onReceive` hook means for a table. A hook that throws at once has rejected the bytes, so the
// value is invalid. A rejected promise may be an outage, so the table must load again, unless a later value replaces it.
import { TransportError, toError } from '../../core/base/errors.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { Clock } from '../../ports/clock.js';
import { DecodeFailure, isPromiseLike } from '../base/payload.js';
import type { TableContents } from './table-contents.js';

/** A value that another load may be able to restore. */
export class UnavailableValue extends DecodeFailure {}

interface RestoreFailureServices {
  readonly options: { readonly clock: Clock; readonly callTimeoutMs: number };
  readonly redact: (text: string) => string;
}

/** The result returns a failed hook as a DecodeFailure. It throws once every hook has failed for `callTimeoutMs`. */
export function catchRestoreFailures(
  decode: (message: ReceivedMessage) => unknown,
  { options: { clock, callTimeoutMs }, redact }: RestoreFailureServices,
): (message: ReceivedMessage, key: string) => unknown {
  let failingSinceMs: number | undefined;
  const onRestored = (value: unknown): unknown => {
    failingSinceMs = undefined;
    return value;
  };
  const onRejected = (key: string, error: unknown): UnavailableValue => {
    if (error instanceof TransportError) throw error;
    const problem = `the value of key ${JSON.stringify(redact(key))} cannot be restored: ${redact(toError(error).message)}`;
    const value = new UnavailableValue(`${problem}; if it is lost, publish a new value or a tombstone`, error);
    failingSinceMs ??= clock.elapsedMs();
    if (clock.elapsedMs() - failingSinceMs >= callTimeoutMs) throw value.error;
    return value;
  };
  return (message, key) => {
    try {
      const value = decode(message);
      if (!isPromiseLike(value)) return value;
      return Promise.resolve(value).then(onRestored, (error: unknown) => onRejected(key, error));
    } catch (error) {
      return new DecodeFailure(`a plugin's onReceive threw: ${toError(error).message}`, error);
    }
  };
}

/** @throws PulseworkError PAYLOAD_UNDECODABLE if the latest value of a key is unavailable. */
export function assertAllRestored(contents: TableContents): void {
  for (const [, failure] of contents.invalidValues()) if (failure instanceof UnavailableValue) throw failure.error;
}
