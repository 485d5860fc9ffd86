// Finds the objects that a schema looks up in the application instead of creating them.
import type { ValidationResult } from '../define/runnable-workflow.js';
import { valueAt, isContainer, type ValuePath } from './value-paths.js';

export interface ApplicationObjects {
  /** Class instances. Their fields may change and hold secrets, so the history leaves them out. */
  readonly services: ReadonlySet<unknown>;
  /** Plain objects that the schema returned for a name. A shared default is not one, because the code may modify it. */
  readonly constants: readonly ValuePath[];
}

/** @param parseAgain called only if the output may have such an object */
export async function findApplicationObjects(
  output: unknown,
  stored: unknown,
  parseAgain: () => Promise<ValidationResult>,
): Promise<ApplicationObjects> {
  const services = new Set<unknown>();
  const constants: ValuePath[] = [];
  const paths = candidatePaths(output, stored, []);
  const twin = paths.length > 0 ? await parseAgain() : undefined;
  for (const path of paths) {
    const part = valueAt(output, path);
    if (twin === undefined || 'problem' in twin || part !== valueAt(twin.value, path)) continue;
    if (isContainer(part)) constants.push(path);
    else services.add(part);
  }
  return { services, constants };
}

function candidatePaths(value: unknown, stored: unknown, path: ValuePath): readonly ValuePath[] {
  if (!isContainer(value)) return mayBeService(value) ? [path] : [];
  if (typeof stored === 'string' || typeof stored === 'number' || typeof stored === 'boolean') return [path];
  return Object.entries(value).flatMap(([name, part]) =>
    candidatePaths(part, valueAt(stored, [name]), [...path, name]),
  );
}

/** Built-in types and instances with `toJSON` are data. */
function mayBeService(value: unknown): boolean {
  return Object.prototype.toString.call(value) === '[object Object]' && valueAt(value, ['toJSON']) === undefined;
}
