// Applies an edit to Avro data. Decoded values do not tell a union's branch, so unchanged parts are copied as stored.
import { toError } from '../core/base/errors.js';
import type { AvroType } from '../core/message/avro-schema.js';
import { memberName, type AvroBinary, type BinaryItem, type BinaryMap } from './avro-binary.js';
import {
  UnknownFieldError,
  definedEntries,
  withFieldNameInErrors,
  isUnchanged,
  matchItems,
  unwrapBytes,
} from './edits.js';
import { withoutNumberTexts } from './lossless-json-codec.js';
import { convert, fieldValue, isPlainObject, mapValues, rankBranches, type Fields } from './record-values.js';

/** A part of the original, in avsc's representation and as it was shown. */
interface OriginalValue {
  readonly stored: unknown;
  readonly shown: unknown;
}

export function editAvro(binary: AvroBinary, bytes: Uint8Array, shown: unknown, edited: unknown): Uint8Array {
  const original = { stored: binary.decode(bytes), shown };
  return binary.write(apply(binary, original, withoutNumberTexts(edited), binary.root), bytes);
}

/** @param original undefined for a part that was added. */
function apply(binary: AvroBinary, original: OriginalValue | undefined, edited: unknown, type: AvroType): unknown {
  if (original !== undefined && isUnchanged(original.shown, edited)) return original.stored;
  if (type.type === 'union' && edited !== null) return applyToUnion(binary, original, edited, type.branches);
  const container = applyToContainer(binary, original ?? { stored: undefined, shown: {} }, edited, type);
  return (
    container ??
    convert(type.type === 'bytes' || type.type === 'fixed' ? unwrapBytes(edited) : edited, type, binary.builder)
  );
}

/** Undefined unless the type is a record, map or array and the value is one too. */
function applyToContainer(binary: AvroBinary, original: OriginalValue, edited: unknown, type: AvroType): unknown {
  const shown = original.shown as Fields;
  const applyToPart = (name: string | number, part: OriginalValue, value: unknown, partType: AvroType): unknown =>
    withFieldNameInErrors(name, () =>
      apply(binary, part.stored === undefined ? undefined : part, value ?? null, partType),
    );
  if (type.type === 'record' && isPlainObject(edited)) {
    const unknown = definedEntries(edited).find(([key]) => !type.fields.some(({ name }) => name === key));
    if (unknown !== undefined) throw new UnknownFieldError(unknown[0]);
    const stored = (original.stored ?? {}) as Fields;
    const values = type.fields.map((field, index) => {
      const part = { stored: stored[memberName(index)], shown: shown[field.name] };
      return applyToPart(field.name, part, fieldValue(edited, field), field.type);
    });
    return binary.builder.record(values, type, edited);
  }
  if (type.type === 'map' && isPlainObject(edited)) {
    const stored = new Map((original.stored as BinaryMap | undefined)?.entries.map(({ key, item }) => [key, item]));
    return binary.builder.map?.(
      mapValues(edited, (item, key) =>
        applyToPart(key, { stored: stored.get(key), shown: shown[key] }, item, type.items),
      ),
    );
  }
  if (type.type !== 'array' || !Array.isArray(edited)) return undefined;
  const stored = (original.stored ?? []) as BinaryItem[];
  return binary.builder.array?.(
    matchItems(Object.values(shown), edited).map((from, to) =>
      applyToPart(to, { stored: stored[from]?.item, shown: shown[from] }, edited[to], type.items),
    ),
  );
}

/** Keeps the stored branch if the edited value fits it. */
function applyToUnion(
  binary: AvroBinary,
  original: OriginalValue | undefined,
  edited: unknown,
  branches: readonly AvroType[],
): unknown {
  const stored = (original?.stored ?? {}) as Fields;
  const isStored = (branch: AvroType): boolean => binary.branchName(branch) in stored;
  let failure: unknown;
  for (const branch of rankBranches(edited, branches).sort((a, b) => Number(isStored(b)) - Number(isStored(a)))) {
    const name = binary.branchName(branch);
    try {
      return {
        [name]: apply(
          binary,
          isStored(branch) ? { stored: stored[name], shown: original?.shown } : undefined,
          edited,
          branch,
        ),
      };
    } catch (error) {
      failure ??= error;
    }
  }
  throw toError(failure ?? 'must be null');
}
