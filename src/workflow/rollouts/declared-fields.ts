// A sender notes which fields of an input its contract has declared. A worker whose schema drops one of them belongs to
// an earlier release, whereas any other field may be extra on purpose.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { fieldPath } from '../../core/base/field-path.js';
import type { DeclaredFields } from '../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import { fieldsOfSchema, type FieldTree } from '../values/schema-shape.js';
import { isContainer } from '../values/value-paths.js';

type Fields = Readonly<Record<string, unknown>>;

interface Contract {
  readonly input?: StandardSchemaV1 | undefined;
  readonly version?: number | undefined;
}

/** @param input in its stored form. @returns undefined if it has no declared field */
export function declaredFieldsOf(contract: Contract | undefined, input: unknown): DeclaredFields | undefined {
  const { input: schema, version } = contract ?? {};
  if (schema === undefined || version === undefined) return undefined;
  const paths = listDeclaredPaths('', [input], fieldsOfSchema(schema).fields);
  return paths.length === 0 ? undefined : { version, paths: [...new Set(paths)] };
}

/** Returns the fields that the sender of a run has declared, and `schema` does not. */
export function findUnknownDeclaredPaths(
  schema: StandardSchemaV1,
  { version, input, declaredFields }: WorkflowRecord,
): readonly string[] {
  if (declaredFields?.version !== version) return [];
  const known = new Set(declaredFieldsOf({ input: schema, version }, input)?.paths);
  return declaredFields.paths.filter((path) => !known.has(path));
}

/** Takes one declared field at a time, so that the items of a large array share the work for each path. */
function listDeclaredPaths(parent: string, values: readonly unknown[], declared: FieldTree): readonly string[] {
  const objects = objectsIn(values);
  return Object.entries(declared).flatMap(([name, inner]) => {
    const hasField = (object: Fields): boolean => Object.hasOwn(object, name);
    if (!objects.some(hasField)) return [];
    const path = fieldPath(parent, name);
    if (Object.keys(inner).length === 0) return [path];
    const parts = objects.filter(hasField).map((object) => object[name]);
    return [path, ...listDeclaredPaths(path, parts, inner)];
  });
}

/** The items of an array have the path of that array, at any depth. */
function objectsIn(values: readonly unknown[], found: Fields[] = []): readonly Fields[] {
  for (const value of values) {
    if (Array.isArray(value)) objectsIn(value, found);
    else if (isContainer(value)) found.push(value);
  }
  return found;
}
