// Rejects an edited payload that a plugin's `onReceive` would replace, or fail on, before the handler sees it.
import { ConfigurationError, isError, toError } from '../../core/base/errors.js';
import { copyMessage } from '../../core/message/copy-bytes.js';
import type { EncodedMessage } from '../../core/message/message.js';
import type { Scan } from './scan.js';
import type { StoredLetter } from './stored-letter.js';
import type { Plugin } from '../../ports/plugin.js';

type Payload = EncodedMessage['payload'];

/**
 * @param isStoredForm the caller supplied bytes, which a plugin may decode, but not ignore.
 * @throws ConfigurationError
 */
export async function checkEditReachesHandler(
  { handlerPlan, originTopic: topic = '', message: stored }: StoredLetter,
  edited: EncodedMessage,
  isStoredForm: boolean,
  { plugins, signal }: Scan,
): Promise<void> {
  if (handlerPlan === undefined || isSamePayload(stored.payload, edited.payload)) return;
  for (const plugin of new Set([...plugins, ...((handlerPlan.plugins ?? []) as readonly Plugin[])])) {
    const receive = async (payload: Payload): Promise<Payload | undefined> =>
      plugin.onReceive?.({
        handler: handlerPlan.name,
        topic,
        attempt: 1,
        message: copyMessage({ ...edited, payload }),
        signal,
      });
    const received = await receive(edited.payload).catch(toError);
    if (received === undefined || isSamePayload(received, edited.payload)) continue;
    const original = await receive(stored.payload).catch(toError);
    // A hook that fails on both may only need its plugin to be started.
    if (isError(received) ? isError(original) : isStoredForm && !isSamePayload(received, original)) continue;
    throw new ConfigurationError([
      `plugin "${plugin.name}" transforms this payload, so the handler would not receive the edit; publish the corrected message from the application, and purge the letter`,
    ]);
  }
}

function isSamePayload(a: unknown, b: unknown): boolean {
  return a instanceof Uint8Array && b instanceof Uint8Array ? Buffer.compare(a, b) === 0 : a === b;
}
