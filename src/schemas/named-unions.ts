// In an Avro union of records, the name of a record may be all that tells it from another. `$type` holds that name.
import { unionBranchesOf, type AvroRecord, type AvroType } from '../core/message/schemas/avro-schema.js';
import { markRefusedValue } from '../core/base/refused-value.js';

/** Every type of a definition, with the record field that first uses it. */
export function locateTypes(root: AvroType): Map<AvroType, string> {
  const located = new Map([[root, 'the payload']]);
  const add = (type: AvroType, place: string): unknown => located.set(type, located.get(type) ?? place);
  for (const [type, place] of located) {
    if ('fields' in type) for (const field of type.fields) add(field.type, `${type.name}.${field.name}`);
    else for (const part of 'items' in type ? [type.items] : unionBranchesOf(type)) add(part, place);
  }
  return located;
}

export function markNamedUnions(root: AvroType, needsNames: (union: AvroType) => boolean): void {
  for (const type of locateTypes(root).keys()) {
    if (type.type !== 'union' || recordsOf(type).length < 2 || !needsNames(type)) continue;
    type.isNamed = true;
    for (const record of recordsOf(type)) record.isInNamedUnion = true;
  }
}

export function isNamedUnion(type: AvroType): boolean {
  return type.type === 'union' && type.isNamed === true;
}

export function withRecordName(fields: object, record: AvroRecord, declared: AvroType): object {
  return isNamedUnion(declared) ? { $type: record.name, ...fields } : fields;
}

/** Whether an entry of a value is the record's name rather than a field. */
export function isRecordName(key: string, part: unknown, record: AvroRecord): boolean {
  return record.isInNamedUnion === true && key === '$type' && part === record.name;
}

/** The branch that the value's `$type` selects, if it has one. @throws TypeError if the union lacks that record. */
export function findNamedBranch(value: unknown, union: AvroType): AvroType | undefined {
  const name = isNamedUnion(union) ? (value as { readonly $type?: unknown } | null)?.$type : undefined;
  if (name === undefined) return undefined;
  const records = recordsOf(union);
  // In a map, "$type" is an ordinary key.
  const branch =
    records.find((record) => record.name === name) ?? unionBranchesOf(union).find(({ type }) => type === 'map');
  if (branch === undefined) throw missingNameError(records);
  return branch;
}

export function missingNameError(records: readonly AvroType[]): TypeError {
  const names = records.map(({ name }) => name).join(', ');
  return markRefusedValue(new TypeError(`must have a "$type" that is one of ${names}`));
}

function recordsOf(union: AvroType): AvroRecord[] {
  return unionBranchesOf(union).filter((branch) => branch.type === 'record');
}
