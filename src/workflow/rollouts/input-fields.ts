// A release may add an optional input field without a new workflow version. An older worker would drop the field's
// value, so workers tell each other which fields they know.
import { isRunnable, type DeclaredWorkflow } from '../define/runnable-workflow.js';
import { isContainer } from '../values/value-paths.js';
import type { ReleaseTrait } from './presence-entries.js';
import type { LiveTrait } from './release-presence.js';
import { fieldsOfSchema, type FieldTree } from '../values/schema-shape.js';

/** A schema without optional fields cannot have gained one, so its workers need not announce it. */
export function inputFieldTraitsOf(workflow: DeclaredWorkflow): readonly ReleaseTrait[] {
  const { version, input } = workflow.options;
  const { fields, hasOptionalField } = fieldsOfSchema(input);
  return hasOptionalField && isRunnable(workflow) ? [{ kind: 'input-fields', version, fields }] : [];
}

/** Returns the fields of the live releases that began after this one, or of all others if this one announces none. */
export function fieldsOfLaterReleases({ options }: DeclaredWorkflow, live: readonly LiveTrait[]): readonly FieldTree[] {
  const releases = live.flatMap((each) =>
    each.kind === 'input-fields' && each.version === options.version ? each : [],
  );
  return releases.slice(releases.findIndex(({ isOwn }) => isOwn) + 1).map(({ fields }) => fields);
}

/**
 * Returns the name of a field that the value has and `own` lacks.
 * @param others if given, one of them must know the field
 */
export function findUnknownField(value: unknown, own: FieldTree, others?: readonly FieldTree[]): string | undefined {
  if (!isContainer(value) || isLeaf(own)) return undefined;
  if (Array.isArray(value)) return findUnknownFieldInItems(value, own, others);
  // Each activation walks the whole input, so a field must not allocate without `others`.
  for (const name of Object.keys(value)) {
    const ownPart = Object.hasOwn(own, name) ? own[name] : undefined;
    const otherParts = others && subtrees(others, name);
    if (otherParts?.length === 0) continue;
    const unknown = ownPart === undefined ? name : findUnknownField(value[name], ownPart, otherParts);
    if (unknown !== undefined) return unknown;
  }
  return undefined;
}

function findUnknownFieldInItems(
  items: readonly unknown[],
  own: FieldTree,
  others: readonly FieldTree[] | undefined,
): string | undefined {
  for (const item of items) {
    const unknown = findUnknownField(item, own, others);
    if (unknown !== undefined) return unknown;
  }
  return undefined;
}

/** Puts back the fields of `others` that a schema with the fields `own` has dropped from `raw`. */
export function withDroppedFields(
  parsed: unknown,
  raw: unknown,
  own: FieldTree,
  others: readonly FieldTree[],
): unknown {
  const hasUnknownField = (value: unknown): boolean => findUnknownField(value, own, others) !== undefined;
  if (!isContainer(parsed) || hasUnknownField(parsed) || !hasUnknownField(raw)) return parsed;
  const known = withKnownFields(raw, [own, ...others]) as Readonly<Record<string, unknown>>;
  if (Array.isArray(known)) return known;
  // A part is replaced whole, because the schema may have reordered its items.
  const parts = Object.entries(known).filter(([name, part]) => hasUnknownField({ [name]: part }));
  return { ...parsed, ...Object.fromEntries(parts) };
}

export function withKnownFields(value: unknown, trees: readonly FieldTree[]): unknown {
  if (!isContainer(value) || trees.every(isLeaf)) return value;
  if (Array.isArray(value)) return value.map((item) => withKnownFields(item, trees));
  return Object.fromEntries(
    Object.entries(value).flatMap(([name, part]) => {
      const inner = subtrees(trees, name);
      return inner.length === 0 ? [] : [[name, withKnownFields(part, inner)]];
    }),
  );
}

function subtrees(trees: readonly FieldTree[], name: string): readonly FieldTree[] {
  return trees.flatMap((tree) => (Object.hasOwn(tree, name) ? (tree[name] ?? []) : []));
}

function isLeaf(tree: FieldTree): boolean {
  return Object.keys(tree).length === 0;
}
