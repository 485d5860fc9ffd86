// Finds the branch of a union of records from the keys of a value. Trying each record costs an error for each mismatch.
import {
  unionBranchesOf,
  type AvroField,
  type AvroRecord,
  type AvroType,
} from '../core/message/schemas/avro-schema.js';
import { isLiteralOrInstance, type Fields } from './record-values.js';

interface RecordKeys {
  readonly record: AvroRecord;
  /** The record rejects a value that lacks one of these. */
  readonly required: readonly string[];
  /** Includes the aliases. */
  readonly declared: ReadonlySet<string>;
}

/**
 * The function returns the record that declares every key of the value, if each other record both lacks one of these
 * keys and requires a missing one. A comparison of the branches would then end in this record's result or error.
 */
export function createSoleRecordFinder(branches: readonly AvroType[]): (value: unknown) => AvroRecord | undefined {
  const records = branches.filter((branch) => branch.type === 'record');
  const hasOtherBranch = branches.some(({ type }) => type !== 'record' && type !== 'null');
  // The value of a discriminator outweighs the keys.
  const isDiscriminated = records.some(({ fields }) => fields.some(({ literalValue }) => literalValue !== undefined));
  if (hasOtherBranch || isDiscriminated) return () => undefined;
  const candidates = records.map(keysOf);
  return (value) => (isLiteralOrInstance(value) ? findSoleRecord(value, candidates) : undefined);
}

function findSoleRecord(fields: Fields, candidates: readonly RecordKeys[]): AvroRecord | undefined {
  const keys = Object.keys(fields);
  let sole: AvroRecord | undefined;
  for (const { record, required, declared } of candidates) {
    if (keys.every((key) => declared.has(key) || fields[key] === undefined)) {
      if (sole !== undefined) return undefined;
      sole = record;
    } else if (required.every((name) => fields[name] !== undefined)) {
      return undefined;
    }
  }
  return sole;
}

function keysOf(record: AvroRecord): RecordKeys {
  const { fields } = record;
  return {
    record,
    required: fields.filter(isRequired).map(({ name }) => name),
    declared: new Set(fields.flatMap(({ name, aliases }) => [name, ...aliases])),
  };
}

function isRequired(field: AvroField): boolean {
  const isNullable = unionBranchesOf(field.type).some(({ type }) => type === 'null');
  return !isNullable && field.default === undefined && field.aliases.length === 0;
}
