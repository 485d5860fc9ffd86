// Finds the objects that a schema looks up in the application instead of creating them.
import type { ValidationResult } from '../define/runnable-workflow.js';
import { valueAt, isContainer, isWithin, type ValuePath } from './value-paths.js';

const CREDENTIAL_NAME_PATTERN =
  /((api|access|private|secret|signing)[-_]?key|secret|token|password|passphrase|authorization)$/i;
/** The history has an empty placeholder for a symbol, and a replay takes its value from the schema. */
const UNRECORDED = Symbol('unrecorded');

export interface ApplicationObjects {
  /** Class instances. Their fields may change and hold secrets, so the history leaves them out. */
  readonly services: ReadonlySet<unknown>;
  /** Plain objects that replace a name or have methods. A shared default is not one, because the code may modify it. */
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
    if (constants.some((outer) => isWithin(path, outer))) continue;
    if (isContainer(part)) constants.push(path);
    else services.add(part);
  }
  return { services, constants };
}

export function isCredentialName(name: string): boolean {
  return CREDENTIAL_NAME_PATTERN.test(name);
}

/** Copies a constant without its credentials and services. Its other fields may decide what the workflow does. */
export function withoutSecrets(value: unknown, name = ''): unknown {
  if (typeof value === 'string') return isCredentialName(name) ? UNRECORDED : value;
  if (Array.isArray(value)) return value.map((part) => withoutSecrets(part));
  if (!isContainer(value)) return mayBeService(value) ? UNRECORDED : value;
  return Object.fromEntries(Object.entries(value).map(([field, part]) => [field, withoutSecrets(part, field)]));
}

/** Lists a container before its parts. */
function candidatePaths(value: unknown, stored: unknown, path: ValuePath): readonly ValuePath[] {
  if (!isContainer(value)) return mayBeService(value) ? [path] : [];
  const replacesName = typeof stored === 'string' || typeof stored === 'number' || typeof stored === 'boolean';
  const inner = Object.entries(value).flatMap(([name, part]) =>
    candidatePaths(part, replacesName ? undefined : valueAt(stored, [name]), [...path, name]),
  );
  return replacesName || Object.values(value).some((part) => typeof part === 'function') ? [path, ...inner] : inner;
}

/** Built-in types and instances with `toJSON` are data. */
function mayBeService(value: unknown): boolean {
  return Object.prototype.toString.call(value) === '[object Object]' && valueAt(value, ['toJSON']) === undefined;
}
