// Encodes and decodes frames. SEND and MESSAGE use the payload layout.
//   simple:  u32 size, u32 command size, command
//   payload: the same, then [u16 0x0e02, u32 size, broker's metadata] [u16 0x0e01, u32 CRC-32C] u32 size, metadata, payload
import { COMMANDS, commandNameOf, type Command, type CommandBody, type CommandName } from './commands.js';
import { crc32c } from './crc32c.js';
import { allocateFrame } from './frame-memory.js';
import { BROKER_ENTRY_METADATA, MESSAGE_METADATA, type MessageMetadata } from './message-metadata.js';
import type { MessageType } from './message-type.js';
import { ProtoReader } from './proto-reader.js';
import { ProtoWriter } from './proto-writer.js';
import { WireFormatError } from './wire-format-error.js';

const CHECKSUM_MAGIC = 0x0e01;
const BROKER_METADATA_MAGIC = 0x0e02;
/** Field 1 of the command: its number. */
const COMMAND_TYPE_TAG = 1 << 3;
/** The width of a size prefix. */
export const SIZE_PREFIX_BYTES = 4;

/** Shared by all frames, which is safe because encoding is synchronous. */
const sharedFrameWriter = new ProtoWriter();

/** A frame without a payload. */
export function encodeCommand<N extends CommandName>(name: N, body: CommandBody<N>): Buffer {
  beginFrame(name, body);
  sharedFrameWriter.uint32BEAt(0, sharedFrameWriter.length - SIZE_PREFIX_BYTES);
  return sharedFrameWriter.copy();
}

/** Encodes a SEND frame with its checksum. It can be resent unchanged on another connection. */
export function encodeSend(send: CommandBody<'SEND'>, metadata: MessageMetadata, payload: Uint8Array): Buffer {
  beginFrame('SEND', send);
  return finishFrameWithEntry(metadata, payload);
}

/** Encodes a MESSAGE frame with its checksum. */
export function encodeMessage(message: CommandBody<'MESSAGE'>, metadata: MessageMetadata, payload: Uint8Array): Buffer {
  beginFrame('MESSAGE', message);
  return finishFrameWithEntry(metadata, payload);
}

function finishFrameWithEntry(metadata: MessageMetadata, payload: Uint8Array): Buffer {
  sharedFrameWriter.uint16BE(CHECKSUM_MAGIC);
  const checksumAt = sharedFrameWriter.length;
  sharedFrameWriter.uint32BE(0);
  const metadataAt = sharedFrameWriter.length;
  sharedFrameWriter.uint32BE(0);
  MESSAGE_METADATA.writeFields(sharedFrameWriter, metadata);
  sharedFrameWriter.uint32BEAt(metadataAt, sharedFrameWriter.length - metadataAt - SIZE_PREFIX_BYTES);
  const headLength = sharedFrameWriter.length;
  sharedFrameWriter.uint32BEAt(0, headLength + payload.length - SIZE_PREFIX_BYTES);
  const frame = allocateFrame(headLength + payload.length);
  frame.set(sharedFrameWriter.view());
  frame.set(payload, headLength);
  frame.writeUInt32BE(crc32c(frame, metadataAt), checksumAt);
  return frame;
}

/** The size that brokers limit: metadata, payload and their headers. */
export function entrySizeOfSendFrame(sendFrame: Buffer): number {
  return sendFrame.length - 2 * SIZE_PREFIX_BYTES - sendFrame.readUInt32BE(SIZE_PREFIX_BYTES);
}

/** Whether a SEND frame still matches its checksum. */
export function hasValidChecksum(frame: Buffer): boolean {
  const checksumAt = 2 * SIZE_PREFIX_BYTES + frame.readUInt32BE(SIZE_PREFIX_BYTES) + 2;
  return crc32c(frame, checksumAt + SIZE_PREFIX_BYTES) === frame.readUInt32BE(checksumAt);
}

function beginFrame<N extends CommandName>(name: N, body: CommandBody<N>): void {
  const { number, body: type } = COMMANDS[name];
  sharedFrameWriter.reset();
  sharedFrameWriter.uint32BE(0);
  sharedFrameWriter.uint32BE(0);
  sharedFrameWriter.long(COMMAND_TYPE_TAG);
  sharedFrameWriter.long(number);
  sharedFrameWriter.long(((number << 3) | 2) >>> 0);
  // TypeScript cannot correlate the name with its body type through the table.
  (type as unknown as MessageType<CommandBody<N>>).write(sharedFrameWriter, body);
  sharedFrameWriter.uint32BEAt(SIZE_PREFIX_BYTES, sharedFrameWriter.length - 2 * SIZE_PREFIX_BYTES);
}

/** An incoming frame. `payload` holds the bytes after the command. */
export interface Frame {
  /** Undefined for an unknown command, which should be ignored. */
  readonly command: Command | undefined;
  readonly payload: Buffer;
}

/** @param frame without its total size. @throws WireFormatError naming the command and the field. */
export function decodeFrame(frame: Buffer): Frame {
  if (frame.length < SIZE_PREFIX_BYTES) throw new WireFormatError(`a frame of ${frame.length} bytes is too short`);
  const commandEnd = SIZE_PREFIX_BYTES + frame.readUInt32BE(0);
  if (commandEnd > frame.length) {
    throw new WireFormatError(
      `a command of ${commandEnd - SIZE_PREFIX_BYTES} bytes does not fit in a frame of ${frame.length}`,
    );
  }
  return { command: decodeCommand(frame, commandEnd), payload: frame.subarray(commandEnd) };
}

function decodeCommand(frame: Buffer, end: number): Command | undefined {
  const reader = new ProtoReader(frame, SIZE_PREFIX_BYTES, end);
  let name: CommandName | undefined;
  try {
    if (reader.key() !== COMMAND_TYPE_TAG) throw new WireFormatError('the command type must be the first field');
    const number = reader.uint32();
    name = commandNameOf(number);
    if (name === undefined) return undefined;
    while (!reader.atEnd) {
      const key = reader.key();
      if (key === ((number << 3) | 2)) return { name, body: COMMANDS[name].body.read(reader) } as Command;
      reader.skipField(key & 7);
    }
    throw new WireFormatError(`${name} has no body`);
  } catch (error) {
    if (!(error instanceof WireFormatError)) throw error;
    // Field errors already name their command.
    if (name !== undefined && error.message.startsWith(name)) throw error;
    throw new WireFormatError(`${name ?? 'a command'}: ${error.message}`);
  }
}

/** The entry in a MESSAGE frame. Its payload is still compressed. */
export interface Entry {
  readonly metadata: MessageMetadata;
  readonly payload: Buffer;
}

/** Why an entry cannot be used, with the protocol's number for the reason. */
export interface CorruptEntry {
  readonly validationError: number;
  readonly reason: string;
}

export const VALIDATION_ERRORS = {
  uncompressedSize: 0,
  decompression: 1,
  checksum: 2,
  batch: 3,
  decryption: 4,
} as const;

/**
 * Decodes the bytes after a MESSAGE command. Never throws, because one bad entry must not close the connection.
 * @param verifies false ignores the checksum, to salvage the metadata of a damaged entry.
 */
export function decodeEntry(section: Buffer, verifies = true): Entry | CorruptEntry {
  try {
    return readEntry(section, verifies);
  } catch (error) {
    if (!(error instanceof WireFormatError)) throw error;
    return { validationError: VALIDATION_ERRORS.checksum, reason: error.message };
  }
}

function readEntry(section: Buffer, verifies: boolean): Entry | CorruptEntry {
  let at = 0;
  if (magicNumberAt(section, at) === BROKER_METADATA_MAGIC) {
    const size = uint32At(section, at + 2);
    const end = at + 6 + size;
    if (end > section.length) throw new WireFormatError(`broker metadata of ${size} bytes does not fit in the entry`);
    BROKER_ENTRY_METADATA.decode(section, at + 6, end);
    at = end;
  }
  const isChecked = magicNumberAt(section, at) === CHECKSUM_MAGIC;
  if (isChecked) {
    const expected = uint32At(section, at + 2);
    at += 6;
    const found = verifies ? crc32c(section, at) : expected;
    if (found !== expected) {
      const reason = `the checksum is ${found.toString(16)}, but the entry declares ${expected.toString(16)}`;
      return { validationError: VALIDATION_ERRORS.checksum, reason };
    }
  }
  const size = uint32At(section, at);
  const metadataEnd = at + SIZE_PREFIX_BYTES + size;
  if (metadataEnd > section.length) throw new WireFormatError(`metadata of ${size} bytes does not fit in the entry`);
  try {
    const metadata = MESSAGE_METADATA.decode(section, at + SIZE_PREFIX_BYTES, metadataEnd);
    return { metadata, payload: section.subarray(metadataEnd) };
  } catch (error) {
    if (!isChecked || !(error instanceof WireFormatError)) throw error;
    // The checksum matches, so the producer wrote invalid metadata.
    return { validationError: VALIDATION_ERRORS.batch, reason: error.message };
  }
}

function magicNumberAt(section: Buffer, at: number): number {
  return at + 2 <= section.length ? section.readUInt16BE(at) : -1;
}

function uint32At(section: Buffer, at: number): number {
  if (at + SIZE_PREFIX_BYTES > section.length) throw new WireFormatError('the entry header is truncated');
  return section.readUInt32BE(at);
}
