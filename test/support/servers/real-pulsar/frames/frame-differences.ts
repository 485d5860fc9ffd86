// Compares two recordings field by field. An absent field differs from its default, because brokers can tell them apart.
import { constants, inflateSync } from 'node:zlib';
import { decodeBatch } from '../../../../../src/pulsar/client/protocol/batch.js';
import {
  decodeEntry,
  decodeFrame,
  encodeCommand,
  encodeSend,
} from '../../../../../src/pulsar/client/protocol/frames.js';

export interface Recording {
  readonly frames: readonly Buffer[];
  readonly topic: string;
}

/** Only the presence of these fields is compared. */
const ARBITRARY_FIELDS = /\.(requestId|producerId|consumerId|publishTime|clientVersion)$/;
/** Every frame of these commands is compared. Timing decides how often the others are repeated, so only the first is. */
const COUNTED_COMMANDS = new Set(['SEND', 'ACK']);
/** Timing decides whether these commands are sent at all, so they are compared only if both clients have sent them. */
const TIMED_COMMANDS = new Set(['PING', 'PONG', 'CONSUMER_STATS', 'GET_LAST_MESSAGE_ID', 'CLOSE_CONSUMER']);

/** Returns lines such as `SEND.metadata.nullValue: true / absent`, with the first recording's value first. */
export function frameDifferences(first: Recording, second: Recording): string[] {
  const left = commandsOf(first);
  const right = commandsOf(second);
  return keysOfBoth(left, right).flatMap((name) => {
    const some = left.get(name) ?? [];
    const others = right.get(name) ?? [];
    if (some.length !== others.length) {
      return TIMED_COMMANDS.has(name) ? [] : [`${name} frames: ${some.length} / ${others.length}`];
    }
    return some.flatMap((fields, at) =>
      keysOfBoth(fields, others[at]!)
        .filter((path) => fields.get(path) !== others[at]!.get(path))
        .map(
          (path) =>
            `${path.replaceAll(/\.\d+/g, '')}: ${fields.get(path) ?? 'absent'} / ${others[at]!.get(path) ?? 'absent'}`,
        ),
    );
  });
}

function keysOfBoth(left: Map<string, unknown>, right: Map<string, unknown>): string[] {
  return [...new Set([...left.keys(), ...right.keys()])];
}

function commandsOf({ frames, topic }: Recording): Map<string, Map<string, string>[]> {
  const commands = new Map<string, Map<string, string>[]>();
  for (const frame of frames) {
    const [name, body] = decodeWhole(frame);
    const earlier = commands.get(name) ?? [];
    if (earlier.length === 0 || COUNTED_COMMANDS.has(name)) {
      commands.set(name, [...earlier, new Map(flatten(name, body, topic))]);
    }
  }
  return commands;
}

/** The decoder skips fields that it does not know. They show as `unknownBytes`. */
function decodeWhole(frame: Buffer): [string, object] {
  const { command, payload: section } = decodeFrame(frame);
  if (command === undefined) return ['UNKNOWN', {}];
  const unknownBytes = (encoded: Buffer): number => 4 + frame.length - encoded.length;
  if (command.name !== 'SEND') {
    return [command.name, { ...command.body, unknownBytes: unknownBytes(encodeCommand(command.name, command.body)) }];
  }
  const entry = decodeEntry(section);
  if ('reason' in entry) throw new Error(entry.reason);
  const { metadata, payload } = entry;
  const common = { ...command.body, metadata, unknownBytes: unknownBytes(encodeSend(command.body, metadata, payload)) };
  if (metadata.compression !== undefined) {
    return ['SEND', { ...common, payload: inflateSync(payload, { finishFlush: constants.Z_SYNC_FLUSH }) }];
  }
  if (metadata.numMessagesInBatch === undefined) return ['SEND', { ...common, payload }];
  const batch = decodeBatch(payload, metadata.numMessagesInBatch).map((member) => ({
    ...member.metadata,
    payload: payload.subarray(member.payloadStart, member.payloadEnd),
  }));
  return ['SEND', { ...common, batch }];
}

function flatten(path: string, value: unknown, topic: string): [string, string][] {
  if (value === undefined) return [];
  if (ARBITRARY_FIELDS.test(path) || value === topic) return [[path, 'set']];
  if (path.endsWith('.ledgerId') && Number.isSafeInteger(value) && value !== -1) return [[path, 'set']];
  if (value instanceof Uint8Array) return [[path, `0x${Buffer.from(value).toString('hex')}`]];
  if (typeof value === 'object') {
    return Object.entries(value!).flatMap(([key, part]) => flatten(`${path}.${key}`, part, topic));
  }
  const text = typeof value === 'bigint' ? String(value) : JSON.stringify(value);
  return [[path, text.replace(/(reader|p-0)-\w+/, '$1-RANDOM')]];
}
