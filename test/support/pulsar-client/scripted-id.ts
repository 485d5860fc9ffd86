// A message id that serializes and prints like the addon's.
import type { MessageId } from 'pulsework';
import type { OfficialMessageId } from '../../../src/pulsar/official/official-client.js';

export class ScriptedId implements OfficialMessageId {
  readonly fields: Omit<MessageId, 'topic'>;

  constructor(fields: Partial<MessageId>) {
    this.fields = { ledgerId: 1, entryId: 0, partition: -1, batchIndex: -1, batchSize: 0, ...fields };
  }

  static earliest(): ScriptedId {
    return new ScriptedId({ ledgerId: -1, entryId: -1 });
  }

  static latest(): ScriptedId {
    return new ScriptedId({ ledgerId: Number.MAX_SAFE_INTEGER, entryId: Number.MAX_SAFE_INTEGER });
  }

  static deserialize(bytes: Buffer): OfficialMessageId {
    return { serialize: () => bytes, toString: () => bytes.toString('hex') };
  }

  serialize(): Buffer {
    const { ledgerId, entryId, partition, batchIndex, batchSize } = this.fields;
    const bytes = [1 << 3, ...varint(ledgerId), 2 << 3, ...varint(entryId)];
    if (partition >= 0) bytes.push(3 << 3, ...varint(partition));
    if (batchIndex >= 0) bytes.push(4 << 3, ...varint(batchIndex));
    if (batchSize > 0) bytes.push(6 << 3, ...varint(batchSize));
    return Buffer.from(bytes);
  }

  toString(): string {
    const { ledgerId, entryId, partition, batchIndex } = this.fields;
    return `(${ledgerId},${entryId},${partition},${batchIndex})`;
  }
}

function varint(value: number | bigint): number[] {
  const rest = BigInt.asUintN(64, BigInt(value));
  return rest < 0x80n ? [Number(rest)] : [Number(rest & 0x7fn) | 0x80, ...varint(rest >> 7n)];
}
