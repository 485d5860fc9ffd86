// Finds the strings that a schema adds to the history and that may be the application's secrets. A plain object gives no
// certain sign of being a service, so the result is only good for a warning.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { fieldPath } from '../../core/base/field-path.js';
import type { ParsedValue } from '../../core/formats/workflow-journal.js';
import { isCredentialName } from './application-objects.js';
import { fieldsOfSchema, type FieldTree } from './schema-shape.js';
import { isContainer, partOf, valueAt } from './value-paths.js';

/** A field with such a name may also decide what a workflow does, so the history keeps it. */
const SUSPECT_NAME_PATTERN = /^(key|auth|bearer|cookie|dsn|pass|pwd)$|credentials?$|connection_?string$/i;
const URL_WITH_PASSWORD_PATTERN = /^[\w+.-]+:\/\/[^/@:]*:[^/@]+@/;

/** Returns the paths of those strings. @param stored the value that the schema received */
export function findRecordedSecrets(
  { value, constants = [] }: ParsedValue,
  stored: unknown,
  schema: StandardSchemaV1 | undefined,
): readonly string[] {
  if (!hasAddedString(value, stored)) return [];
  const declared = schema === undefined ? {} : fieldsOfSchema(schema).fields;
  const constantParts = new Set(constants.map((path) => valueAt(value, path)));
  const suspects: { readonly path: string; readonly text: string }[] = [];
  const visit = (part: unknown, sent: unknown, place: Place): void => {
    if (typeof part === 'string' && part !== '' && part !== sent) {
      const isSuspect = place.isSensitive || !mayBeDefault(place.origin) || URL_WITH_PASSWORD_PATTERN.test(part);
      if (isSuspect) suspects.push({ path: place.path, text: part });
    }
    for (const [name, inner] of partsOf(part)) {
      visit(inner, partOf(sent, name), {
        path: name === '$instance' ? place.path : fieldPath(place.path, name),
        isSensitive: place.isSensitive || constantParts.has(part) || isSuspectName(name),
        origin: originOfPart(place.origin, name),
      });
    }
  };
  visit(value, stored, { path: '', isSensitive: false, origin: { stored, declared } });
  if (suspects.length === 0) return [];
  // A schema that trims, joins or changes the case of strings reveals nothing new.
  const received = new Set(wordsOf(JSON.stringify([stored])));
  addWords(received, stored);
  return suspects.filter(({ text }) => !wordsOf(text).every((word) => received.has(word))).map(({ path }) => path);
}

interface Place {
  readonly path: string;
  /** Whether it lies in a constant, or in a field whose name suggests a secret. */
  readonly isSensitive: boolean;
  readonly origin: Origin;
}

/** What was sent and declared for a part of the output. Undefined if only a transform can have created the part. */
type Origin = { readonly stored: unknown; readonly declared: FieldTree; readonly isPlaceholder?: true } | undefined;

/** A default fills a declared field that was not sent. Any other new string comes from a transform. */
function mayBeDefault(origin: Origin): boolean {
  return origin !== undefined && (origin.stored === undefined || origin.stored === null);
}

function originOfPart(origin: Origin, name: string): Origin {
  if (origin === undefined || mayBeDefault(origin)) return origin;
  const { stored, declared, isPlaceholder } = origin;
  if (!isContainer(stored)) return undefined;
  // The placeholder of an instance adds two levels.
  if (isPlaceholder) return { stored, declared };
  if (name === '$instance') return { stored, declared, isPlaceholder: true };
  if (Array.isArray(stored)) return { stored: stored[Number(name)], declared };
  const mayBeDeclared = Object.hasOwn(declared, name) || Object.keys(declared).length === 0;
  return mayBeDeclared ? { stored: stored[name], declared: declared[name] ?? {} } : undefined;
}

function isSuspectName(name: string): boolean {
  return isCredentialName(name) || SUSPECT_NAME_PATTERN.test(name);
}

function hasAddedString(value: unknown, stored: unknown): boolean {
  if (typeof value === 'string') return value !== '' && value !== stored;
  return partsOf(value).some(([name, part]) => hasAddedString(part, partOf(stored, name)));
}

function addWords(words: Set<string>, value: unknown): void {
  if (typeof value === 'string') for (const word of wordsOf(value)) words.add(word);
  for (const [, part] of partsOf(value)) addWords(words, part);
}

function wordsOf(text: string): readonly string[] {
  return text.toLowerCase().match(/[\p{L}\p{N}]+/gu) ?? [];
}

/** Leaves out the stored forms of built-in types, such as dates. */
function partsOf(value: unknown): readonly (readonly [string, unknown])[] {
  return isContainer(value) && !('$pulsework' in value) ? Object.entries(value) : [];
}
