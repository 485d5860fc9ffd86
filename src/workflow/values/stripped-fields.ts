// Finds and restores the fields that a schema has removed from a value.
import type { StandardSchemaV1 } from '@standard-schema/spec';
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
  return schema === undefined ? [] : [...new Set(strippedPaths(original, parsed, fieldsOfSchema(schema).fields))];
}

function strippedPaths(original: unknown, parsed: unknown, declared: FieldTree): readonly string[] {
  if (Array.isArray(original)) {
    return original.flatMap((item, at) =>
      strippedPaths(item, Array.isArray(parsed) ? parsed[at] : undefined, declared),
    );
  }
  if (!hasFields(original) || (!hasFields(parsed) && Object.keys(declared).length === 0)) return [];
  const kept = hasFields(parsed) ? parsed : {};
  return Object.entries(original).flatMap(([name, part]) =>
    Object.hasOwn(kept, name) || Object.hasOwn(declared, name)
      ? strippedPaths(part, kept[name], declared[name] ?? {}).map((path) => `${name}.${path}`)
      : name,
  );
}

/** False for the stored forms of built-in types and class instances. */
function hasFields(value: unknown): value is Readonly<Record<string, unknown>> {
  return isObjectLiteral(value) && !('$pulsework' in value) && !('$instance' in value);
}
