// Applies an edit to JSON. Unchanged parts are copied as stored, with all their digits and whatever the definition says.
import type { AvroRecord, AvroType } from '../core/message/avro-schema.js';
import { textCodec } from '../core/message/codec.js';
import { UnknownFieldError, definedEntries, withFieldNameInErrors, isUnchanged, matchItems } from './edits.js';
import { JSON_WRITER, containerType, firstMatchingScalar, memberType } from './json-values.js';
import { NumberText, decodeJson, stringifyLossless, withoutNumberTexts } from './lossless-json-codec.js';
import { convert, fieldValue, isPlainObject, type Fields } from './record-values.js';

interface Definition {
  /** Undefined if nothing describes the value. */
  readonly type: AvroType | undefined;
  /** Whether a changed record gets its missing fields, as when the application publishes it. */
  readonly addsDefaults: boolean;
}

export function editJson(
  bytes: Uint8Array,
  shown: unknown,
  edited: unknown,
  definition: Definition = { type: undefined, addsDefaults: false },
): Uint8Array {
  return textCodec.encode(stringifyLossless(apply(decodeJson(bytes, true), shown, edited, definition)));
}

/** @param stored undefined for a part that was added. */
function apply(
  stored: unknown,
  shown: unknown,
  edited: unknown,
  { type: declared, addsDefaults }: Definition,
): unknown {
  if (stored !== undefined && isUnchanged(shown, edited)) return stored;
  // An Instant that was copied from the stored JSON may have lost the fraction that marks it as seconds.
  if (stored instanceof NumberText && isUnchanged(stored, edited)) return stored;
  const type = declared && containerType(edited, declared);
  if (isPlainObject(edited) && (type !== undefined || isPlainObject(stored)))
    return applyToObject(stored, shown, edited, { type, addsDefaults });
  if (!Array.isArray(edited) || (type === undefined && !Array.isArray(shown)))
    return writeScalar(stored, edited, declared);
  const [storedItems, shownItems] = [itemsOf(stored), itemsOf(shown)];
  const item = { type: memberType(type, ''), addsDefaults };
  return matchItems(shownItems, edited).map((from, to) =>
    withFieldNameInErrors(to, () => apply(storedItems[from], shownItems[from], edited[to], item)),
  );
}

function applyToObject(stored: unknown, shown: unknown, edited: Fields, { type, addsDefaults }: Definition): Fields {
  const fields = new Map<string, unknown>();
  for (const [key, part] of definedEntries(edited)) {
    const [before, definition] = [ownProperty(stored, key), { type: memberType(type, key), addsDefaults }];
    if (type === undefined || before !== undefined || definition.type !== undefined)
      fields.set(
        key,
        withFieldNameInErrors(key, () => apply(before, ownProperty(shown, key), part, definition)),
      );
    else if (part !== null) throw new UnknownFieldError(key);
  }
  if (type?.type === 'record') completeRecord(fields, stored, type, addsDefaults);
  return Object.fromEntries(fields);
}

/** @throws TypeError if a required field is missing, unless the stored record lacked it too. */
function completeRecord(fields: Map<string, unknown>, stored: unknown, type: AvroRecord, addsDefaults: boolean): void {
  for (const field of type.fields) {
    const { name, aliases, omitNull } = field;
    if (omitNull && fields.get(name) === null) fields.delete(name);
    const wasMissing = isPlainObject(stored) && ownProperty(stored, name) === undefined;
    if ([name, ...aliases].some((key) => fields.has(key)) || (wasMissing && !addsDefaults)) continue;
    const value = withFieldNameInErrors(name, () => convert(fieldValue({}, field), field.type, JSON_WRITER));
    if (addsDefaults && (value !== null || !omitNull)) fields.set(name, value);
  }
}

/** Where the stored value did not fit the definition, the new value need not fit it either. */
function writeScalar(stored: unknown, edited: unknown, type: AvroType | undefined): unknown {
  if (type === undefined) return edited;
  const hasStored = stored !== undefined && stored !== null;
  if (hasStored && (containerType(stored, type) ?? firstMatchingScalar(stored, type)) === undefined) return edited;
  // Decimals are shown as digits in a string, so an edited string is never Kafka Connect's base64.
  const asRead = typeof edited === 'string' ? undefined : firstMatchingScalar(edited, type);
  return convert(asRead?.value ?? withoutNumberTexts(edited), type, JSON_WRITER);
}

function itemsOf(list: unknown): readonly unknown[] {
  return Array.isArray(list) ? list : [];
}

function ownProperty(object: unknown, key: string): unknown {
  return isPlainObject(object) && Object.hasOwn(object, key) ? object[key] : undefined;
}
