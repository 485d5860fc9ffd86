// A sender notes which fields of an input its contract has declared. A worker whose schema drops one of them belongs to
// an earlier release, whereas any other field may be extra on purpose.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { fieldPath } from '../../core/base/field-path.js';
import type { DeclaredFields } from '../../core/records/workflow-journal.js';
import type { WorkflowRecord } from '../../ports/workflow-store.js';
import { fieldsOfSchema, type FieldTree } from '../values/schema-shape.js';
import { isContainer } from '../values/value-paths.js';

interface Contract {
  readonly input?: StandardSchemaV1 | undefined;
  readonly version?: number | undefined;
}

/** @param input in its stored form. @returns undefined if it has no declared field */
export function declaredFieldsOf(contract: Contract | undefined, input: unknown): DeclaredFields | undefined {
  const { input: schema, version } = contract ?? {};
  if (schema === undefined || version === undefined) return undefined;
  const paths = new Set<string>();
  addDeclaredPaths(paths, '', input, fieldsOfSchema(schema).fields);
  return paths.size === 0 ? undefined : { version, paths: [...paths] };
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

function addDeclaredPaths(paths: Set<string>, parent: string, value: unknown, declared: FieldTree): void {
  const fields = Object.entries(declared);
  if (fields.length === 0 || !isContainer(value)) return;
  if (Array.isArray(value)) {
    for (const item of value) addDeclaredPaths(paths, parent, item, declared);
    return;
  }
  for (const [name, inner] of fields) {
    if (!Object.hasOwn(value, name)) continue;
    const path = fieldPath(parent, name);
    paths.add(path);
    addDeclaredPaths(paths, path, value[name], inner);
  }
}
