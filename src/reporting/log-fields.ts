// Reads log fields one at a time, so that a throwing getter does not lose the others.
import type { LogFields } from '../ports/logger.js';

export const UNREADABLE_VALUE_TEXT = '[could not be shown]';

/** @param reserved a field with such a name gets a `_` suffix. */
export function copyFieldsSafely(
  fields: LogFields | undefined,
  reserved: ReadonlySet<string>,
): Record<string, unknown> {
  const read = Object.create(null) as Record<string, unknown>;
  for (const name of readFieldNamesSafely(fields)) {
    read[reserved.has(name) ? `${name}_` : name] = readFieldValueSafely(fields, name);
  }
  return read;
}

function readFieldNamesSafely(fields: LogFields | undefined): readonly string[] {
  try {
    return Object.keys(fields ?? {});
  } catch {
    return [];
  }
}

function readFieldValueSafely(fields: LogFields | undefined, name: string): unknown {
  try {
    return fields?.[name];
  } catch {
    return UNREADABLE_VALUE_TEXT;
  }
}
