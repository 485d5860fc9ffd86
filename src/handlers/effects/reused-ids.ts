// A new cluster, or a topic that is created again, gives the ids of old messages to new ones. If the key of a record is a
// message id, publish times tell such messages apart.
import type { Delivery } from '../../core/handler/delivery.js';
import type { RecordedOutcome } from '../../core/formats/recorded-outcome.js';

type RecordedTimes = Pick<RecordedOutcome, 'publishTimeMs' | 'publishedByMs'>;

/** A copy may have a later time than its original, and any other `publishTimeMs` stands for a new message. */
export function timesToRecord({ publishTimeMs }: Delivery, isOriginal: boolean): RecordedTimes {
  return isOriginal ? { publishTimeMs } : { publishedByMs: publishTimeMs };
}

/** A record without a time suppresses every message with its id. */
export function isRecordOfOtherMessage(
  recorded: RecordedTimes,
  delivery: Delivery,
  firstPublishTimeMs: number,
): boolean {
  const { publishTimeMs, publishedByMs = Infinity } = recorded;
  if (publishTimeMs === undefined) return firstPublishTimeMs > publishedByMs;
  // A handler that forwards the properties of a redriven message passes on its first publish time.
  return publishTimeMs !== firstPublishTimeMs && publishTimeMs !== delivery.publishTimeMs;
}
