// Applies an edit to JSON. Unchanged parts are copied as stored, with all their digits and whatever the definition says.
import type { AvroRecord, AvroType } from '../core/message/schemas/avro-schema.js';
import { textCodec } from '../core/message/codec.js';
import { UnknownFieldError, withFieldNameInErrors, isUnchanged, findOriginalItemIndexes } from './edits.js';
import {
  JSON_WRITER,
  checkJsonCanHold,
  findContainerType,
  firstMatchingScalar,
  fieldOrItemType,
} from './json-values.js';
import { RawJsonNumber, decodeJson, stringifyLossless, unwrapRawJsonNumbers } from './lossless-json-codec.js';
import {
  convertValue,
  definedEntries,
  fieldValueOrDefault,
  isLiteralOrInstance,
  type Fields,
} from './record-values.js';

interface JsonEditSchema {
  /** Undefined if nothing describes the value. */
  readonly type: AvroType | undefined;
  /** Whether a changed record gets its missing fields, as when the application publishes it. */
  readonly fillsMissingFields: boolean;
}

export function editJson(
  bytes: Uint8Array,
  shown: unknown,
  edited: unknown,
  definition: JsonEditSchema = { type: undefined, fillsMissingFields: false },
): Uint8Array {
  return textCodec.encode(stringifyLossless(applyEdit(decodeJson(bytes, true), shown, edited, definition)));
}

/** @param stored undefined for a part that was added. */
function applyEdit(
  stored: unknown,
  shown: unknown,
  edited: unknown,
  { type: declared, fillsMissingFields }: JsonEditSchema,
): unknown {
  if (stored !== undefined && isUnchanged(shown, edited)) return stored;
  const isQuoted = declared === undefined && typeof edited === 'string';
  // An Instant that was copied from the stored JSON may have lost the fraction that marks it as seconds.
  if (stored instanceof RawJsonNumber && !isQuoted && isUnchanged(stored, edited)) return stored;
  const type = declared && findContainerType(edited, declared);
  if (isLiteralOrInstance(edited) && (type !== undefined || isLiteralOrInstance(stored))) {
    return applyEditToObject(stored, shown, edited, { type, fillsMissingFields });
  }
  if (!Array.isArray(edited) || (type === undefined && !Array.isArray(shown))) {
    return convertEditedScalar(stored, edited, declared);
  }
  const storedItems = asArrayOrEmpty(stored);
  const shownItems = asArrayOrEmpty(shown);
  const item: JsonEditSchema = { type: fieldOrItemType(type, ''), fillsMissingFields };
  return findOriginalItemIndexes(shownItems, edited).map((from, to) =>
    withFieldNameInErrors(to, () => applyEdit(storedItems[from], shownItems[from], edited[to], item)),
  );
}

function applyEditToObject(
  stored: unknown,
  shown: unknown,
  edited: Fields,
  { type, fillsMissingFields }: JsonEditSchema,
): Fields {
  const fields = new Map<string, unknown>();
  for (const [key, part] of definedEntries(edited)) {
    const before = ownProperty(stored, key);
    const definition = { type: fieldOrItemType(type, key), fillsMissingFields };
    if (type === undefined || before !== undefined || definition.type !== undefined) {
      fields.set(
        key,
        withFieldNameInErrors(key, () => applyEdit(before, ownProperty(shown, key), part, definition)),
      );
    } else if (part !== null) throw new UnknownFieldError(key);
  }
  if (type?.type === 'record') checkAndFillMissingFields(fields, stored, type, fillsMissingFields);
  return Object.fromEntries(fields);
}

/** @throws TypeError if a required field is missing, unless the stored record lacked it too. */
function checkAndFillMissingFields(
  fields: Map<string, unknown>,
  stored: unknown,
  type: AvroRecord,
  addsDefaults: boolean,
): void {
  for (const field of type.fields) {
    const { name, aliases, omitNull, mayBeMissing } = field;
    if (omitNull && fields.get(name) === null) fields.delete(name);
    const wasMissing = isLiteralOrInstance(stored) && ownProperty(stored, name) === undefined;
    if (mayBeMissing || [name, ...aliases].some((key) => fields.has(key)) || (wasMissing && !addsDefaults)) continue;
    const value = withFieldNameInErrors(name, () =>
      convertValue(fieldValueOrDefault({}, field), field.type, JSON_WRITER),
    );
    if (addsDefaults && (value !== null || !omitNull)) fields.set(name, value);
  }
}

/** Where the stored value did not fit the definition, the new value need not fit it either. */
function convertEditedScalar(stored: unknown, edited: unknown, type: AvroType | undefined): unknown {
  if (type === undefined) return checkJsonCanHold(edited);
  // Bytes have no JSON form without their type.
  const hasStored = stored !== undefined && stored !== null && !(edited instanceof Uint8Array);
  if (hasStored && (findContainerType(stored, type) ?? firstMatchingScalar(stored, type)) === undefined) {
    return checkJsonCanHold(edited);
  }
  // Decimals are shown as digits in a string, so an edited string is never Kafka Connect's base64.
  const asRead = typeof edited === 'string' ? undefined : firstMatchingScalar(edited, type);
  return convertValue(asRead?.value ?? unwrapRawJsonNumbers(edited), type, JSON_WRITER);
}

function asArrayOrEmpty(list: unknown): readonly unknown[] {
  return Array.isArray(list) ? list : [];
}

function ownProperty(object: unknown, key: string): unknown {
  return isLiteralOrInstance(object) && Object.hasOwn(object, key) ? object[key] : undefined;
}
