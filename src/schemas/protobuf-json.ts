// Converts between Protobuf messages and their JSON mapping.
import {
  fromJson,
  toJson,
  type DescField,
  type DescMessage,
  type JsonValue,
  type Message,
  type Registry,
} from '@bufbuild/protobuf';
import {
  isReflectList,
  isReflectMap,
  isReflectMessage,
  reflect,
  type ReflectMessage,
} from '@bufbuild/protobuf/reflect';
import { FeatureSet_FieldPresence, type DescriptorProto, type FieldDescriptorProto } from '@bufbuild/protobuf/wkt';
import { isExactTime } from '../core/base/temporal.js';
import { withFieldNameInErrors, isUnchanged, findOriginalItemIndexes } from './edits.js';
import { parseIsoTime } from './iso-time.js';
import { unwrapRawJsonNumbers } from './lossless-json-codec.js';
import { isLiteralOrInstance, type Fields } from './record-values.js';
import { isNonEmptyMapOrSet } from './protobuf-binary.js';

const TIMESTAMP_PATTERN = /^\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)$/;

/** The descriptors in generated Java, Python and C++ code omit every JSON name that follows from the field's name. */
export function addJsonNames(fields: readonly FieldDescriptorProto[], messages: readonly DescriptorProto[]): void {
  for (const field of fields) {
    field.jsonName ||= field.name.replace(/_+(.?)/g, (_, letter: string) => letter.toUpperCase());
  }
  for (const { field, extension, nestedType } of messages) addJsonNames([...field, ...extension], nestedType);
}

export function parseMessage(type: DescMessage, value: unknown, registry: Registry): Message {
  const invalidTimes: [name: string, text: string][] = [];
  const text = JSON.stringify(unwrapRawJsonNumbers(value), function (this: Fields, name, part: unknown) {
    if (typeof part === 'string' && TIMESTAMP_PATTERN.test(part) && Number.isNaN(parseIsoTime(part))) {
      invalidTimes.push([name, part]);
    }
    return toJsonMappingValue(name, this[name], part);
  });
  const message = fromJson(type, JSON.parse(text) as JsonValue, { registry });
  // The library turns February 30 into March 2 in a Timestamp. A string field keeps the text.
  for (const [name, time] of invalidTimes) {
    if (!JSON.stringify(messageToJson(type, message, registry)).includes(time)) {
      throw new TypeError(`${name || 'it'} must be a valid time`);
    }
  }
  return message;
}

/**
 * @param converted the value after its `toJSON` method, if it has one.
 * @throws TypeError for a value that `JSON.stringify` would replace with null or an empty object, which clears the field.
 */
function toJsonMappingValue(name: string, given: unknown, converted: unknown): unknown {
  if (given instanceof Date && converted === null) throw new TypeError(`${name || 'it'} must be a valid time`);
  // A timestamp has no place for the zone and the calendar, which follow it in brackets.
  if (isExactTime(given)) return String(converted).replace(/\[.*/, '');
  if (isNonEmptyMapOrSet(converted)) throw new TypeError(`${name || 'it'} must be a plain object or an array`);
  const value = typeof given === 'bigint' ? given : converted;
  // The JSON mapping has strings for these.
  return typeof value === 'bigint' || (typeof value === 'number' && !Number.isFinite(value)) ? String(value) : value;
}

/**
 * Some valid values of well-known types have no JSON form, such as an Any of a type that the schema lacks or a Timestamp
 * after the year 9999. Such a value is returned with its fields, like an ordinary message.
 * @param withoutJson the messages that are known to contain such a value. Trying each would convert its content again.
 */
export function messageToJson(
  type: DescMessage,
  message: Message,
  registry: Registry,
  withoutJson: Set<Message> = new Set(),
): unknown {
  const json = withoutJson.has(message) ? undefined : tryToJson(type, message, registry);
  if (json !== undefined) return json;
  const fields = reflect(type, message);
  if (!withoutJson.has(message)) collectMessagesWithoutJson(fields, registry, withoutJson);
  const shown = type.fields.filter(
    (field) => fields.isSet(field) || field.presence === FeatureSet_FieldPresence.IMPLICIT,
  );
  return Object.fromEntries(
    shown.map((field) => [field.jsonName, valueToJson(fields.get(field), field, registry, withoutJson)]),
  );
}

function tryToJson(type: DescMessage, message: Message, registry: Registry): JsonValue | undefined {
  try {
    return toJson(type, message, { registry, alwaysEmitImplicit: true });
  } catch {
    return undefined;
  }
}

/** Tries only the innermost messages and those that lack a required field. A failure applies to each enclosing message. */
function collectMessagesWithoutJson(parent: ReflectMessage, registry: Registry, found: Set<Message>): void {
  const { desc, message, fields } = parent;
  const children = fields
    .filter((field) => field.message !== undefined && parent.isSet(field))
    .flatMap((field) => {
      const value: unknown = parent.get(field);
      return isReflectList(value) || isReflectMap(value) ? [...value.values()] : [value];
    }) as ReflectMessage[];
  const known = found.size;
  for (const child of children) collectMessagesWithoutJson(child, registry, found);
  const mayFail =
    children.length === 0 ||
    fields.some((field) => field.presence === FeatureSet_FieldPresence.LEGACY_REQUIRED && !parent.isSet(field));
  if (found.size > known || (mayFail && tryToJson(desc, message, registry) === undefined)) found.add(message);
}

function valueToJson(value: unknown, field: DescField, registry: Registry, withoutJson: Set<Message>): unknown {
  if (isReflectMessage(value)) return messageToJson(value.desc, value.message, registry, withoutJson);
  if (isReflectList(value)) return Array.from(value, (item) => valueToJson(item, field, registry, withoutJson));
  if (isReflectMap(value)) {
    return Object.fromEntries(
      Array.from(value, ([key, item]) => [String(key), valueToJson(item, field, registry, withoutJson)]),
    );
  }
  if (value instanceof Uint8Array) return Buffer.from(value).toString('base64');
  if (field.enum !== undefined) return field.enum.value[value as number]?.name ?? value;
  return typeof value === 'bigint' || (typeof value === 'number' && !Number.isFinite(value)) ? String(value) : value;
}

/** Copies the unchanged fields of `stored`, and its unknown fields, which JSON does not show. */
export function editMessage(
  type: DescMessage,
  stored: Message,
  shown: unknown,
  edited: unknown,
  registry: Registry,
): Message {
  if (isUnchanged(shown, edited)) return stored;
  // The JSON objects of these three types do not consist of their fields.
  if (
    !isLiteralOrInstance(shown) ||
    !isLiteralOrInstance(edited) ||
    /^google\.protobuf\.(Any|Struct|Value)$/.test(type.typeName)
  ) {
    return parseMessage(type, edited, registry);
  }
  const before = reflect(type, stored);
  const isReused = (field: DescField): boolean => {
    const was = shown[field.jsonName];
    const is = edited[field.jsonName];
    if (!before.isSet(field) || is === undefined || is === null) return before.isSet(field) && was === is;
    const hasMessages =
      field.fieldKind === 'message' || (field.fieldKind === 'list' && field.message !== undefined && Array.isArray(is));
    return hasMessages || isUnchanged(was, is);
  };
  const reused = type.fields.filter(isReused);
  const changed = Object.entries(edited).filter(([name]) => !reused.some(({ jsonName }) => jsonName === name));
  const after = reflect(type, parseMessage(type, Object.fromEntries(changed), registry));
  for (const field of reused) {
    if (field.oneof !== undefined && after.oneofCase(field.oneof) !== undefined) {
      throw new TypeError(`only one field of ${field.oneof.name} can be set`);
    }
    const value = before.get(field) as unknown;
    const was = shown[field.jsonName];
    const is = edited[field.jsonName];
    const edit = (item: unknown, shownItem: unknown, editedItem: unknown): unknown => {
      const itemType = field.message as DescMessage;
      const result = isReflectMessage(item)
        ? editMessage(itemType, item.message, shownItem, editedItem, registry)
        : parseMessage(itemType, editedItem, registry);
      return reflect(itemType, result);
    };
    withFieldNameInErrors(field.jsonName, () => {
      if (isUnchanged(was, is)) after.set(field, value);
      else if (field.fieldKind !== 'list' || !isReflectList(value)) after.set(field, edit(value, was, is));
      else {
        const shownItems = was as unknown[];
        const items = is as unknown[];
        for (const [to, from] of findOriginalItemIndexes(shownItems, items).entries()) {
          after.get(field).add(edit(value.get(from), shownItems[from], items[to]));
        }
      }
    });
  }
  // Extensions are stored as unknown fields. Those that JSON shows were parsed again.
  const extensions = new Set(Object.keys(shown).map((name) => registry.getExtension(name.slice(1, -1))?.number));
  after.setUnknown([
    ...(before.getUnknown() ?? []).filter(({ no }) => !extensions.has(no)),
    ...(after.getUnknown() ?? []),
  ]);
  return after.message;
}
