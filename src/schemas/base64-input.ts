// Accepts bytes in the `{ base64 }` form that the commands print.
import { unionBranchesOf, type AvroType } from '../core/message/schemas/avro-schema.js';
import { splitKeyValueSchema } from '../core/message/schemas/key-value-schema.js';
import type { SchemaInfo } from '../core/message/schemas/schema-info.js';
import { unwrapBase64Object, withFieldNameInErrors } from './edits.js';
import { JSON_WRITER } from './json-values.js';
import { parseRegisteredSchema } from './record-schema.js';
import { findAcceptingBranch, isLiteralOrInstance, mapValues } from './record-values.js';
import { declaresPath, typesOfPart } from './union-branches.js';

/**
 * Replaces `{ base64 }` with its bytes where the schema has bytes, unless a record or map in that place accepts the object.
 * @throws TypeError if the text is not base64.
 */
export function decodeBase64Objects(value: unknown, schema: SchemaInfo): unknown {
  if (schema.type === 'bytes') return decodeObject(value);
  if (schema.type === 'avro' || schema.type === 'json') {
    return decodeParts(value, [parseRegisteredSchema(schema).rootType]);
  }
  if (schema.type !== 'key-value' || !isLiteralOrInstance(value)) return value;
  const parts = splitKeyValueSchema(schema);
  return mapValues(value, (part, name) =>
    name === 'key' || name === 'value'
      ? withFieldNameInErrors(name, () => decodeBase64Objects(part, parts[name]))
      : part,
  );
}

/** @param types every type that the value may have, because the codec chooses the branch of a union later. */
function decodeParts(value: unknown, types: readonly AvroType[]): unknown {
  const decodePart = (part: unknown, key: string | number): unknown =>
    withFieldNameInErrors(key, () => decodeParts(part, typesOfPart(types, key)));
  if (Array.isArray(value)) return value.map(decodePart);
  if (!isLiteralOrInstance(value)) return value;
  return meansBytes(value, types.flatMap(unionBranchesOf)) ? decodeObject(value) : mapValues(value, decodePart);
}

function meansBytes(value: unknown, branches: readonly AvroType[]): boolean {
  if (unwrapBase64Object(value) === value) return false;
  const containers = branches.filter((branch) => declaresPath(branch, { key: 'base64' }));
  return (
    branches.some(({ type }) => type === 'bytes' || type === 'fixed') &&
    findAcceptingBranch(value, containers, JSON_WRITER) === undefined
  );
}

function decodeObject(value: unknown): unknown {
  const text = unwrapBase64Object(value);
  if (text === value) return value;
  const bytes = Buffer.from(text as string, 'base64');
  if (bytes.toString('base64') === text) return bytes;
  throw new TypeError('must have valid base64 text, with padding');
}
