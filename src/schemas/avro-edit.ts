// Applies an edit to Avro data. Decoded values do not tell a union's branch, so unchanged parts are copied as stored.
import { toError } from '../core/base/errors.js';
import { unionBranchesOf, type AvroType } from '../core/message/schemas/avro-schema.js';
import {
  generatedMemberName,
  type AvroBinarySerializer,
  type AvscCollectionItem,
  type AvscMap,
} from './avro-binary.js';
import {
  UnknownFieldError,
  withFieldNameInErrors,
  isUnchanged,
  findOriginalItemIndexes,
  unwrapBase64Object,
} from './edits.js';
import { unwrapRawJsonNumbers } from './lossless-json-codec.js';
import { findNamedBranch, isNamedUnion, isRecordName } from './named-unions.js';
import {
  convertValue,
  definedEntries,
  fieldValueOrDefault,
  findAcceptingBranch,
  isLiteralOrInstance,
  mapValues,
  type Fields,
} from './record-values.js';
import { rankUnionBranches } from './union-branches.js';

/** A part of the original, in avsc's representation and as it was shown. */
interface ValueBeforeEdit {
  readonly avscValue: unknown;
  readonly displayedValue: unknown;
}

export function editAvro(binary: AvroBinarySerializer, bytes: Uint8Array, shown: unknown, edited: unknown): Uint8Array {
  const original: ValueBeforeEdit = { avscValue: binary.decode(bytes), displayedValue: shown };
  return binary.encodeAvscValue(applyEdit(binary, original, unwrapRawJsonNumbers(edited), binary.rootType), bytes);
}

/** @param original undefined for a part that was added. */
function applyEdit(
  binary: AvroBinarySerializer,
  original: ValueBeforeEdit | undefined,
  edited: unknown,
  type: AvroType,
): unknown {
  if (original !== undefined && isUnchanged(original.displayedValue, edited)) return original.avscValue;
  if (type.type === 'union' && edited !== null) {
    return applyEditToUnion(binary, original, edited, candidateBranches(binary, edited, type));
  }
  const container = applyEditToContainer(
    binary,
    original ?? { avscValue: undefined, displayedValue: {} },
    edited,
    type,
  );
  return (
    container ??
    convertValue(
      type.type === 'bytes' || type.type === 'fixed' ? unwrapBase64Object(edited) : edited,
      type,
      binary.avscValueBuilder,
    )
  );
}

/** Undefined unless the type is a record, map or array and the value is one too. */
function applyEditToContainer(
  binary: AvroBinarySerializer,
  original: ValueBeforeEdit,
  edited: unknown,
  type: AvroType,
): unknown {
  const shown = original.displayedValue as Fields;
  const applyToPart = (name: string | number, part: ValueBeforeEdit, value: unknown, partType: AvroType): unknown =>
    withFieldNameInErrors(name, () =>
      applyEdit(binary, part.avscValue === undefined ? undefined : part, value ?? null, partType),
    );
  if (type.type === 'record' && isLiteralOrInstance(edited)) {
    const unknown = definedEntries(edited).find(
      ([key, part]) => !isRecordName(key, part, type) && !type.fields.some(({ name }) => name === key),
    );
    if (unknown !== undefined) throw new UnknownFieldError(unknown[0]);
    const stored = (original.avscValue ?? {}) as Fields;
    const values = type.fields.map((field, index) => {
      const part: ValueBeforeEdit = {
        avscValue: stored[generatedMemberName(index)],
        displayedValue: shown[field.name],
      };
      return applyToPart(field.name, part, fieldValueOrDefault(edited, field), field.type);
    });
    return binary.avscValueBuilder.buildRecord(values, type, edited);
  }
  if (type.type === 'map' && isLiteralOrInstance(edited)) {
    const stored = new Map((original.avscValue as AvscMap | undefined)?.entries.map(({ key, item }) => [key, item]));
    return binary.avscValueBuilder.buildMap?.(
      mapValues(edited, (item, key) =>
        applyToPart(key, { avscValue: stored.get(key), displayedValue: shown[key] }, item, type.items),
      ),
    );
  }
  if (type.type !== 'array' || !Array.isArray(edited)) return undefined;
  const stored = (original.avscValue ?? []) as AvscCollectionItem[];
  return binary.avscValueBuilder.buildArray?.(
    findOriginalItemIndexes(Object.values(shown), edited).map((from, to) =>
      applyToPart(to, { avscValue: stored[from]?.item, displayedValue: shown[from] }, edited[to], type.items),
    ),
  );
}

/** In a named union, a record is chosen as for a publish. The stored branch may belong to another item of an array. */
function candidateBranches(binary: AvroBinarySerializer, edited: unknown, union: AvroType): readonly AvroType[] {
  const branches = unionBranchesOf(union);
  if (!isNamedUnion(union) || !isLiteralOrInstance(edited)) return branches;
  const named = findNamedBranch(edited, union);
  if (named !== undefined) return [named];
  const published = convertValue(edited, union, binary.avscValueBuilder) as Fields;
  return branches.filter((branch) => branch.type === 'map' || binary.unionBranchName(branch) in published);
}

/** Keeps the stored branch if the edited value fits it, and otherwise prefers the branch that a publish would use. */
function applyEditToUnion(
  binary: AvroBinarySerializer,
  original: ValueBeforeEdit | undefined,
  edited: unknown,
  branches: readonly AvroType[],
): unknown {
  const stored = (original?.avscValue ?? {}) as Fields;
  const isStored = (branch: AvroType): boolean => binary.unionBranchName(branch) in stored;
  const ranked = rankUnionBranches(edited, branches);
  const best = ranked.length > 1 ? findAcceptingBranch(edited, ranked, binary.avscValueBuilder) : undefined;
  const priority = (branch: AvroType): number =>
    isStored(branch) && !changesKind(edited, branch) ? 2 : Number(branch === best);
  let failure: unknown;
  for (const branch of ranked.toSorted((a, b) => priority(b) - priority(a))) {
    const name = binary.unionBranchName(branch);
    try {
      return {
        [name]: applyEdit(
          binary,
          isStored(branch) ? { avscValue: stored[name], displayedValue: original?.displayedValue } : undefined,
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

/** A long is never shown as a string, nor a float as a bigint or with more precision, so such an edit asks for another branch. */
function changesKind(edited: unknown, { type, logicalType }: AvroType): boolean {
  if (type === 'long') return typeof edited === 'string' && logicalType !== 'timestamp-millis';
  if (type === 'float' && typeof edited === 'number') return !Object.is(Math.fround(edited), edited);
  return typeof edited === 'bigint' && (type === 'float' || type === 'double');
}
