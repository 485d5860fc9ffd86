// Finds an enum that a new schema version declares as a string, as happens when a value is not a valid Avro name.
import { parseAvro, shortName, unionBranchesOf, type AvroType } from './avro-schema.js';
import type { SchemaInfo } from './schema-info.js';

/** The path of the first such field. */
export function findEnumChangedToString(registered: SchemaInfo, next: SchemaInfo): string | undefined {
  try {
    const before = parseAvro(JSON.parse(registered.definition));
    const after = parseAvro(JSON.parse(next.definition));
    return changedPaths(before, after, shortName(after.name), new Set())[0];
  } catch {
    // The schema has no Avro definition.
    return undefined;
  }
}

function changedPaths(before: AvroType, after: AvroType, path: string, visited: Set<AvroType>): string[] {
  const branches = unionBranchesOf(after);
  return unionBranchesOf(before).flatMap((from) => {
    const alike = branches.filter(({ type }) => type === from.type);
    const to = alike.find(({ name }) => name === from.name) ?? alike[0];
    if (to === undefined) return from.type === 'enum' && branches.some(({ type }) => type === 'string') ? [path] : [];
    if ('items' in from && 'items' in to) return changedPaths(from.items, to.items, path, visited);
    if (from.type !== 'record' || to.type !== 'record' || visited.has(from)) return [];
    visited.add(from);
    return from.fields.flatMap(({ name, type }) => {
      const field = to.fields.find((each) => each.name === name);
      return field === undefined ? [] : changedPaths(type, field.type, `${path}.${name}`, visited);
    });
  });
}
