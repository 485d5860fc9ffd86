// Finds the strings that a schema adds to the history and that may be the application's secrets. A plain object gives no
// certain sign of being a service, so the result is only good for a warning.
import type { ParsedValue } from '../../core/records/workflow-journal.js';
import { isCredentialName } from './application-objects.js';
import { isContainer, isWithin, valueAt, type ValuePath } from './value-paths.js';

/** A field with such a name may also decide what a workflow does, so the history keeps it. */
const SUSPECT_NAME_PATTERN = /^(key|auth|bearer|cookie|dsn|pass|pwd)$|credentials?$|connection_?string$/i;
const URL_WITH_PASSWORD_PATTERN = /^[\w+.-]+:\/\/[^/@:]*:[^/@]+@/;

/** Returns the paths of those strings. @param stored the value that the schema received */
export function findRecordedSecrets({ value, constants = [] }: ParsedValue, stored: unknown): readonly string[] {
  const services = constants.filter((path) => hasPlaceholder(valueAt(value, path)));
  const isSuspect = ([path, text]: StringAtPath): boolean =>
    path.some((name) => isCredentialName(name) || SUSPECT_NAME_PATTERN.test(name)) ||
    URL_WITH_PASSWORD_PATTERN.test(text) ||
    services.some((service) => isWithin(path, service));
  const suspects = listStrings(value, []).filter(isSuspect);
  if (suspects.length === 0) return [];
  const received = new Set(listStrings(stored, []).map(([, text]) => text));
  return suspects
    .filter(([path, text]) => !received.has(text) && (path.length === 0 || typeof valueAt(stored, path) !== 'string'))
    .map(([path]) => path.filter((name) => name !== '$instance').join('.'));
}

type StringAtPath = readonly [ValuePath, string];

/** A placeholder stands for a method, a client or a credential. */
function hasPlaceholder(value: unknown): boolean {
  return isContainer(value) && Object.values(value).some((part) => valueAt(part, ['$instance']) !== undefined);
}

/** Leaves out the stored forms of built-in types, such as dates. */
function listStrings(value: unknown, path: ValuePath): readonly StringAtPath[] {
  if (typeof value === 'string') return value === '' ? [] : [[path, value]];
  if (!isContainer(value) || '$pulsework' in value) return [];
  return Object.entries(value).flatMap(([name, part]) => listStrings(part, [...path, name]));
}
