// Request ids. The Java client starts counting at a random 62-bit number, which a server must return exactly.
import type { FieldCodec } from './message-type.js';

/** A bigint only above 2^53-1. */
export type RequestId = number | bigint;

export const requestId: FieldCodec<RequestId> = {
  wireType: 0,
  write: (writer, value) => (typeof value === 'bigint' ? writer.bigint(value) : writer.long(value)),
  read: (reader) => {
    const exact = reader.bigint();
    const rounded = Number(exact);
    return Number.isSafeInteger(rounded) ? rounded : exact;
  },
};
