// Finds the input fields that a deploy has added.
import { isContainer, type ValuePath } from './value-paths.js';

export interface AddedField {
  readonly path: ValuePath;
  /** In its stored form. */
  readonly value: unknown;
}

/** Compares two stored outputs of the input schema. */
export function findAddedFields(recorded: unknown, current: unknown, path: ValuePath = []): readonly AddedField[] {
  if (!isPlainData(recorded) || !isPlainData(current) || Array.isArray(recorded) !== Array.isArray(current)) return [];
  return Object.entries(current).flatMap(([name, value]) => {
    if (Object.hasOwn(recorded, name)) return findAddedFields(recorded[name], value, [...path, name]);
    return Array.isArray(recorded) ? [] : { path: [...path, name], value };
  });
}

function isPlainData(stored: unknown): stored is Readonly<Record<string, unknown>> {
  return isContainer(stored) && !('$pulsework' in stored) && !('$instance' in stored);
}

/** Groups the fields by their paths without indexes, such as `lines.unit`. The items of an array share a schema. */
export function groupAddedFields(fields: readonly AddedField[]): ReadonlyMap<string, readonly AddedField[]> {
  const groups = new Map<string, AddedField[]>();
  for (const field of fields) {
    const name = field.path.filter((part) => !/^\d+$/.test(part)).join('.');
    const group = groups.get(name) ?? [];
    group.push(field);
    groups.set(name, group);
  }
  return groups;
}
