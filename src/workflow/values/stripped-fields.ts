// Finds and restores the fields that a schema has removed from a value.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { fieldPath } from '../../core/base/field-path.js';
import { isObjectLiteral } from '../../core/base/is-object-literal.js';
import { fieldsOfSchema, type FieldTree } from './schema-shape.js';

/** Returns a copy of `parsed` that also has the fields of `original` that it lacks, at any depth. */
export function withStrippedFields(parsed: unknown, original: unknown): unknown {
  if (Array.isArray(parsed) && Array.isArray(original) && parsed.length === original.length) {
    return parsed.map((item, at) => withStrippedFields(item, original[at]));
  }
  if (!isObjectLiteral(parsed) || !isObjectLiteral(original)) return parsed;
  const fields = Object.entries(parsed).map(([name, value]) => [name, withStrippedFields(value, original[name])]);
  return { ...original, ...Object.fromEntries(fields) };
}

/** Returns paths such as `lines.bonus`. A field that the schema declares does not count, as a transform may rename it. */
export function findStrippedFields(
  schema: StandardSchemaV1 | undefined,
  original: unknown,
  parsed: unknown,
): readonly string[] {
  if (schema === undefined) return [];
  const paths = new Set<string>();
  addStrippedPaths(paths, '', { original, parsed, declared: fieldsOfSchema(schema).fields });
  return [...paths];
}

interface Part {
  readonly original: unknown;
  readonly parsed: unknown;
  readonly declared: FieldTree;
}

function addStrippedPaths(paths: Set<string>, path: string, { original, parsed, declared }: Part): void {
  if (Array.isArray(original)) {
    for (const [at, item] of original.entries()) {
      addStrippedPaths(paths, path, {
        original: item,
        parsed: Array.isArray(parsed) ? parsed[at] : undefined,
        declared,
      });
    }
    return;
  }
  if (!hasFields(original) || (!hasFields(parsed) && Object.keys(declared).length === 0)) return;
  const kept = hasFields(parsed) ? parsed : {};
  for (const [name, part] of Object.entries(original)) {
    if (!Object.hasOwn(kept, name) && !Object.hasOwn(declared, name)) paths.add(fieldPath(path, name));
    else if (typeof part === 'object') {
      const inner = { original: part, parsed: kept[name], declared: declared[name] ?? {} };
      addStrippedPaths(paths, fieldPath(path, name), inner);
    }
  }
}

/** False for the stored forms of built-in types and class instances. */
function hasFields(value: unknown): value is Readonly<Record<string, unknown>> {
  return isObjectLiteral(value) && !('$pulsework' in value) && !('$instance' in value);
}
