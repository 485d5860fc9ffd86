// Reads and writes Protobuf's binary encoding. The library replaces invalid Unicode when it writes, and when it reads proto2.
import { fromBinary, toBinary, type DescField, type DescMessage, type MessageShape } from '@bufbuild/protobuf';
import { checkWellFormed } from '../core/message/codec.js';
import { FieldError, type Fields } from './record-values.js';
import { checkDecodedText } from './scalar-values.js';

/** @throws TypeError if a string has an unpaired surrogate. */
export function encodeProtobuf<D extends DescMessage>(type: D, message: MessageShape<D>): Uint8Array {
  checkStrings(message, undefined);
  return toBinary(type, message);
}

/** @throws TypeError if a string is not UTF-8. */
export function decodeProtobuf<D extends DescMessage>(type: D, payload: Uint8Array): MessageShape<D> {
  const message = fromBinary(type, payload);
  checkStrings(message, payload);
  return message;
}

/** The library and `JSON.stringify` write these as empty, which loses their items. */
export function isNonEmptyMapOrSet(value: unknown): boolean {
  return (value instanceof Map || value instanceof Set) && value.size > 0;
}

/** @throws TypeError if a field holds a Map or Set with items. */
export function checkCollections(type: DescMessage, message: unknown): void {
  if (typeof message !== 'object' || message === null) return;
  for (const field of type.fields) {
    try {
      checkCollectionsOfField(field, fieldValueOf(message as Fields, field));
    } catch (error) {
      throw new FieldError(field.localName, error);
    }
  }
}

function fieldValueOf(message: Fields, { localName, oneof }: DescField): unknown {
  if (oneof === undefined) return message[localName];
  const selected = message[oneof.localName] as Fields | undefined;
  return selected?.['case'] === localName ? selected['value'] : undefined;
}

function checkCollectionsOfField({ fieldKind, message: type }: DescField, value: unknown): void {
  if (typeof value !== 'object' || value === null) return;
  if (isNonEmptyMapOrSet(value)) throw new TypeError('must be a plain object or an array');
  if (type === undefined) return;
  for (const item of fieldKind === 'message' ? [value] : Object.values(value)) checkCollections(type, item);
}

/** @param payload the bytes that the value was decoded from, if any. */
function checkStrings(value: unknown, payload: Uint8Array | undefined): void {
  if (typeof value === 'string') {
    if (payload === undefined) checkWellFormed(value);
    else checkDecodedText(value, payload);
  } else if (typeof value === 'object' && value !== null && !ArrayBuffer.isView(value)) checkParts(value, payload);
}

function checkParts(container: object, payload: Uint8Array | undefined): void {
  for (const key of Array.isArray(container) ? container.keys() : Object.keys(container)) {
    try {
      checkStrings(key, payload);
      checkStrings((container as Fields)[key], payload);
    } catch (error) {
      throw new FieldError(key, error);
    }
  }
}
