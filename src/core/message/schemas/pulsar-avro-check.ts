// Decides whether one Avro schema can read another, as a Pulsar broker does. The broker uses Java's resolver, which
// departs from the Avro specification: it ignores enum symbols and record names, but compares enum and fixed names.
import { isPromotable, shortName, type AvroField, type AvroRecord, type AvroType } from './avro-schema.js';

/** The reasons why Pulsar considers `reader` unable to read `writer`. */
export function pulsarResolutionProblems(writer: AvroType, reader: AvroType): string[] {
  const visited = new Set<string>();
  const visit = (from: AvroType, to: AvroType, path: string): string[] => {
    if (from.type === 'union') {
      return isEquivalent(from, to, new Set()) ? [] : from.branches.flatMap((branch) => visit(branch, to, path));
    }
    const problem = mismatchOf(from, to);
    if (problem !== undefined) return [path + problem];
    if (to.type === 'union') return visit(from, matchingBranch(from, to.branches) as AvroType, path);
    if ('items' in from && 'items' in to) return visit(from.items, to.items, path);
    if (from.type !== 'record' || to.type !== 'record' || !addPair(visited, from, to)) return [];
    return to.fields.flatMap((field) => {
      const written = writtenField(from, to, field);
      return written === undefined ? [] : visit(written.type, field.type, `${path}.${field.name}`);
    });
  };
  return visit(writer, reader, shortName(reader.name));
}

/** Compares two types without descending into them. @returns The text that follows the path in a problem. */
function mismatchOf(from: AvroType, to: AvroType): string | undefined {
  if (from.type === 'union') return undefined;
  if (!isReadableAs(from, to)) return ` may be written as ${from.name}, which cannot be read as ${to.name}`;
  if ('size' in from && 'size' in to && from.size !== to.size) return ' has a different size';
  if (from.type !== 'record' || to.type !== 'record') return undefined;
  const missing = to.fields.find((field) => field.default === undefined && writtenField(from, to, field) === undefined);
  return missing && `.${missing.name} is missing from the writer's schema and has no default`;
}

function isReadableAs(from: AvroType, to: AvroType): boolean {
  if (to.type === 'union') return matchingBranch(from, to.branches) !== undefined;
  if (from.type !== to.type) return isPromotable(from, to);
  return from.type === 'record' || hasShortNameOf(from, to);
}

/** A record also matches a branch of another name if their own fields fit. */
function matchingBranch(from: AvroType, branches: readonly AvroType[]): AvroType | undefined {
  const alike = branches.filter(({ type }) => type === from.type);
  const named = alike.find((to) => hasNameOf(from, to));
  if (named !== undefined) return named;
  if (from.type !== 'record') return branches.find((to) => isPromotable(from, to));
  const fitting = alike.filter((to) => to.type === 'record' && fieldsFit(from, to));
  return fitting.findLast((to) => hasShortNameOf(from, to)) ?? fitting[0];
}

function fieldsFit(from: AvroRecord, to: AvroRecord): boolean {
  return to.fields.every((field) => {
    const written = writtenField(from, to, field);
    return written === undefined ? field.default !== undefined : mismatchOf(written.type, field.type) === undefined;
  });
}

/** Whether the types differ in namespaces at most. Such unions are accepted without matching their branches. */
function isEquivalent(from: AvroType, to: AvroType, visited: Set<string>): boolean {
  const pairwise = <T>(left: readonly T[], right: readonly T[], test: (a: T, b: T) => boolean): boolean =>
    left.length === right.length && left.every((each, index) => test(each, right[index] as T));
  if (from.type !== to.type || !hasShortNameOf(from, to)) return false;
  if ('items' in from && 'items' in to) return isEquivalent(from.items, to.items, visited);
  if ('size' in from && 'size' in to) return from.size === to.size;
  if ('symbols' in from && 'symbols' in to) return pairwise(from.symbols, to.symbols, (a, b) => a === b);
  if ('branches' in from && 'branches' in to) {
    return pairwise(from.branches, to.branches, (a, b) => isEquivalent(a, b, visited));
  }
  if (from.type !== 'record' || to.type !== 'record' || !addPair(visited, from, to)) return true;
  return pairwise(
    from.fields,
    to.fields,
    (a, b) => writtenField(from, to, b) === a && isEquivalent(a.type, b.type, visited),
  );
}

/** Field aliases apply only between records of the same name. */
function writtenField(from: AvroRecord, to: AvroRecord, { name, aliases }: AvroField): AvroField | undefined {
  return from.fields.find((field) => field.name === name || (aliases.includes(field.name) && hasNameOf(from, to)));
}

/** An alias without a namespace is in the namespace of its type. */
function hasNameOf(from: AvroType, { name, aliases = [] }: AvroType): boolean {
  const prefix = name.slice(0, name.lastIndexOf('.') + 1);
  return from.name === name || aliases.some((alias) => from.name === (alias.includes('.') ? alias : prefix + alias));
}

function hasShortNameOf(from: AvroType, to: AvroType): boolean {
  return shortName(from.name) === shortName(to.name) || hasNameOf(from, to);
}

/** Returns false if the pair was seen before, which ends the descent into a recursive type. */
function addPair(visited: Set<string>, from: AvroType, to: AvroType): boolean {
  const pair = `${from.name} ${to.name}`;
  if (visited.has(pair)) return false;
  visited.add(pair);
  return true;
}
