// Finds the strings that a schema adds to the history and that may be the application's secrets. A plain object gives no
// certain sign of being a service, so the result is only good for a warning.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import type { ParsedValue } from '../../core/records/workflow-journal.js';
import { isCredentialName } from './application-objects.js';
import { fieldsOfSchema, type FieldTree } from './schema-shape.js';
import { isContainer, isWithin, valueAt, type ValuePath } from './value-paths.js';

/** A field with such a name may also decide what a workflow does, so the history keeps it. */
const SUSPECT_NAME_PATTERN = /^(key|auth|bearer|cookie|dsn|pass|pwd)$|credentials?$|connection_?string$/i;
const URL_WITH_PASSWORD_PATTERN = /^[\w+.-]+:\/\/[^/@:]*:[^/@]+@/;

/** Returns the paths of those strings. @param stored the value that the schema received */
export function findRecordedSecrets(
  { value, constants = [] }: ParsedValue,
  stored: unknown,
  schema: StandardSchemaV1 | undefined,
): readonly string[] {
  const added = listStrings(value, []).filter(([path, text]) => valueAt(stored, path) !== text);
  if (added.length === 0) return [];
  const declared = schema === undefined ? {} : fieldsOfSchema(schema).fields;
  const isSuspect = ([path, text]: StringAtPath): boolean =>
    path.some((name) => isCredentialName(name) || SUSPECT_NAME_PATTERN.test(name)) ||
    URL_WITH_PASSWORD_PATTERN.test(text) ||
    constants.some((constant) => isWithin(path, constant)) ||
    !mayBeDefault(path, stored, declared);
  const suspects = added.filter(isSuspect);
  if (suspects.length === 0) return [];
  // A schema that trims, joins or changes the case of strings reveals nothing new.
  const received = new Set(
    [JSON.stringify([stored]), ...listStrings(stored, []).map(([, text]) => text)].flatMap(wordsOf),
  );
  return suspects
    .filter(([, text]) => !wordsOf(text).every((word) => received.has(word)))
    .map(([path]) => path.filter((name) => name !== '$instance').join('.'));
}

type StringAtPath = readonly [ValuePath, string];

function wordsOf(text: string): readonly string[] {
  return text.toLowerCase().match(/[\p{L}\p{N}]+/gu) ?? [];
}

/** A default fills a declared field that was not sent. Any other new string comes from a transform. */
function mayBeDefault([name, ...rest]: ValuePath, stored: unknown, declared: FieldTree): boolean {
  if (stored === undefined || stored === null) return true;
  if (name === undefined || !isContainer(stored)) return false;
  if (name === '$instance') return mayBeDefault(rest.slice(1), stored, declared);
  if (Array.isArray(stored)) return mayBeDefault(rest, stored[Number(name)], declared);
  const mayBeDeclared = Object.hasOwn(declared, name) || Object.keys(declared).length === 0;
  return mayBeDeclared && mayBeDefault(rest, stored[name], declared[name] ?? {});
}

/** Leaves out the stored forms of built-in types, such as dates. */
function listStrings(value: unknown, path: ValuePath): readonly StringAtPath[] {
  if (typeof value === 'string') return value === '' ? [] : [[path, value]];
  if (!isContainer(value) || '$pulsework' in value) return [];
  return Object.entries(value).flatMap(([name, part]) => listStrings(part, [...path, name]));
}
