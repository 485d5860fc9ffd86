// Connects an operator's replay with the features that suppress a message that they have seen before.
import type { Delivery } from '../../core/handler/delivery.js';
import type { MessageProperties } from '../../core/message/properties.js';

/** Names the handler too, so that forwarded properties affect no other handler. A dead letter keeps it. */
const REPLAY_PROPERTY = 'pulsework-replay';

export const REPLAY_SUFFIX_START = '/replay/';

/** The work is already recorded, or it is a new run of a workflow whose current run has not ended. */
export type SuppressionCause = 'recorded' | 'unfinished-run';

/** One for each replay that runs in this process. */
export const suppressionListeners: Set<(delivery: Delivery, cause: SuppressionCause) => void> = new Set();

/** Call when a delivery does not do its work. */
export function reportSuppressed(delivery: Delivery, cause: SuppressionCause = 'recorded'): void {
  for (const listener of suppressionListeners) listener(delivery, cause);
}

export function replayProperties(handler: string, replayId: string): MessageProperties {
  return { [REPLAY_PROPERTY]: `${handler}/${replayId}` };
}

/** Distinguishes the keys and ids of a replay with `again`. Empty for any other delivery. */
export function replaySuffix({ handler, properties }: Pick<Delivery, 'handler' | 'properties'>): string {
  const mark = properties[REPLAY_PROPERTY];
  return mark?.startsWith(`${handler}/`) === true ? REPLAY_SUFFIX_START + mark.slice(handler.length + 1) : '';
}
