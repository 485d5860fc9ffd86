// The conformance cases that the official client cannot pass.

const PREFETCH_0 =
  'a prefetch of 0 is rejected, because a zero-length receiver queue never delivers the rest of a batch';
const BATCH_SIZE = 'it does not report the size of a batch';
const REWINDS = 'after a rewind it delivers its receiver queue first, and then the same messages again';
const QUEUED = 'a nack does not affect messages in its receiver queue';
const BYTES = 'it supports only string keys and ordering keys';
const NULLS = 'it treats a null payload as an empty one';

const CHUNKS = 'a chunked message is redelivered by reconnecting, which the broker does not count';

/** The reason why no adapter can pass a case, by the case's description. */
export const UNSUPPORTED: Readonly<Record<string, string>> = {
  'a redelivery request affects only its own subscription': PREFETCH_0,
  'shared: an acknowledgement cancels a redelivery that is waiting for permits': PREFETCH_0,
  'key-shared: an acknowledgement cancels a redelivery that is waiting for permits': PREFETCH_0,
  'a message id can be acknowledged after the subscription is reopened': PREFETCH_0,
  'shared: redeliveries arrive before new messages, lowest position first': PREFETCH_0,
  'key-shared: redeliveries arrive before new messages, lowest position first': PREFETCH_0,
  "a redelivery request lowers the consumer's unacknowledged count": PREFETCH_0,
  'with a prefetch of 0 the rest of a batch is held for the next receive': PREFETCH_0,
  'an idle consumer with a prefetch of 0 buffers nothing': PREFETCH_0,
  'permits are returned as messages are received, even without acknowledgements': PREFETCH_0,
  'key-shared: a consumer without permits blocks only its own keys': PREFETCH_0,
  'exclusive: acknowledged messages of a batch are not redelivered if the broker tracks batch indexes': BATCH_SIZE,
  'failover: acknowledged messages of a batch are not redelivered if the broker tracks batch indexes': BATCH_SIZE,
  'shared: acknowledged messages of a batch are not redelivered if the broker tracks batch indexes': BATCH_SIZE,
  'key-shared: acknowledged messages of a batch are not redelivered if the broker tracks batch indexes': BATCH_SIZE,
  'exclusive: a rewind delivers prefetched messages once and in order': REWINDS,
  'failover: a rewind delivers prefetched messages once and in order': REWINDS,
  'shared: a nack also raises the redelivery count of messages still in the receiver queue': QUEUED,
  'key-shared: a nack also raises the redelivery count of messages still in the receiver queue': QUEUED,
  'failover: the subscription state shows which consumer is active': 'it does not report which consumer is active',
  'key-shared: a binary key goes to the same consumer as the equal string key': BYTES,
  'string, binary and absent keys arrive unchanged': BYTES,
  'an ordering key arrives as bytes, separately from the key': BYTES,
  "runtime: a dead letter keeps the original's binary key, ordering key, event time and properties": BYTES,
  'a null payload and an empty payload arrive unchanged': NULLS,
  'a null payload in a batch arrives as null': NULLS,
  'shared: a nacked chunked message is redelivered whole and counts as one redelivery': CHUNKS,
  'key-shared: a nacked chunked message is redelivered whole and counts as one redelivery': CHUNKS,
  'properties named like Object members, such as __proto__, arrive unchanged':
    'it returns properties in an array, which loses a property named __proto__',
};
