// Runs the `onReceive` hooks of plugins before a payload is decoded.
import { describeValue } from '../../core/base/errors.js';
import { copyMessage } from '../../core/message/copy-bytes.js';
import { copyForRepublish } from '../../core/message/message.js';
import type { Plugin } from '../../ports/plugin.js';
import { andThen } from '../base/payload.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import { carriesWorkflowEvent } from './workflow-event-guard.js';

type Payload = Uint8Array | null;

/** Returns the payload to decode. Returns a promise only if a hook does. */
export type RestorePayload = (
  record: Pick<DeliveryRecord, 'message' | 'originTopic' | 'attempt'>,
  run: { readonly signal: AbortSignal },
) => Payload | Promise<Payload>;

/**
 * A handler's own plugins see the payload that the runtime's have restored.
 * @returns undefined if no plugin has the hook.
 */
export function composeReceiveHooks(
  handler: string,
  shared: readonly Plugin[],
  attached: readonly Plugin[],
): RestorePayload | undefined {
  const hooked = [...shared.toReversed(), ...attached.toReversed()].filter((plugin) => plugin.onReceive !== undefined);
  if (hooked.length === 0) return undefined;
  return (record, run) => {
    const { message: received, originTopic: topic, attempt } = record;
    if (carriesWorkflowEvent({ topic, message: received })) return received.payload;
    const original = { ...copyForRepublish(received, received.properties), schema: received.schema };
    const call = (plugin: Plugin, payload: Payload): Payload | Promise<Payload> => {
      const result = plugin.onReceive?.({
        handler,
        topic,
        attempt,
        // Retries and dead letters need the original.
        message: copyMessage({ ...original, payload }),
        get signal() {
          return run.signal;
        },
      });
      return andThen(result, (value) => (value === undefined ? payload : toRestoredPayload(plugin, value)));
    };
    let restored: Payload | Promise<Payload> = received.payload;
    for (const plugin of hooked) {
      restored =
        restored instanceof Promise ? restored.then((late: Payload) => call(plugin, late)) : call(plugin, restored);
    }
    return restored;
  };
}

/** @throws TypeError unless the hook returned a payload. */
export function toRestoredPayload({ name }: Plugin, result: unknown): Payload {
  if (result === null || result instanceof Uint8Array) return result;
  throw new TypeError(
    `plugin ${JSON.stringify(name)}: onReceive must return a Uint8Array, null or undefined, got ${describeValue(result)}`,
  );
}
