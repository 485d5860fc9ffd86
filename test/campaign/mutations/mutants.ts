// Lists the mutants of a source file, and applies them. Each mutant makes one condition constant or moves its boundary.
// No mutant reverses a condition, because a test that catches either constant also catches the reversal.
import type { LogicalExpression, Node } from '@oxc-project/types';
import { parseAst } from 'rolldown/parseAst';

export interface Mutant {
  /** From the root of the repository. */
  readonly path: string;
  readonly line: number;
  readonly start: number;
  readonly end: number;
  readonly original: string;
  readonly replacement: string;
}

type Change = readonly [node: Node, replacement: string];

const MOVED_BOUNDARIES: Readonly<Record<string, string>> = { '<': '<=', '<=': '<', '>': '>=', '>=': '>' };
const COMPARISONS = new Set(['===', '!==', '==', '!=', 'in', 'instanceof', ...Object.keys(MOVED_BOUNDARIES)]);

export function mutantsOf(path: string, source: string): Mutant[] {
  const mutants = new Map<string, Mutant>();
  const parts = new Set<Node>();
  for (const node of nodesIn(parseAst(source, { lang: 'ts' }))) {
    if (isCompound(node)) parts.add(node.left).add(node.right);
    const changes = [...constantsFor(node, parts.has(node)), ...movedBoundaryOf(node, source)];
    for (const [{ start, end }, replacement] of changes) {
      const original = source.slice(start, end);
      const line = source.slice(0, start).split('\n').length;
      mutants.set(`${start} ${end} ${replacement}`, { path, line, start, end, original, replacement });
    }
  }
  return [...mutants.values()];
}

/** A part of `&&` or `||` gets only the constant that removes it. The other constant would replace the whole condition. */
function constantsFor(node: Node, isPart: boolean): Change[] {
  const both = (condition: Node): Change[] => ['true', 'false'].map((constant) => [condition, constant]);
  if (node.type === 'IfStatement' || node.type === 'ConditionalExpression') {
    return isCompound(node.test) ? [] : both(node.test);
  }
  if (node.type === 'BinaryExpression') return COMPARISONS.has(node.operator) && !isPart ? both(node) : [];
  if (!isCompound(node)) return [];
  // In `...(condition && { field })`, the object is a value.
  return [node.left, node.right]
    .filter((part) => !isCompound(part) && part.type !== 'ObjectExpression')
    .map((part) => [part, node.operator === '&&' ? 'true' : 'false']);
}

function movedBoundaryOf(node: Node, source: string): Change[] {
  if (node.type !== 'BinaryExpression') return [];
  const moved = MOVED_BOUNDARIES[node.operator];
  if (moved === undefined) return [];
  const between = source.slice(node.left.end, node.right.start).replace(node.operator, moved);
  return [[node, source.slice(node.start, node.left.end) + between + source.slice(node.right.start, node.end)]];
}

function isCompound(node: Node): node is LogicalExpression & { operator: '&&' | '||' } {
  return node.type === 'LogicalExpression' && node.operator !== '??';
}

/** Parents come before their children. */
function* nodesIn(value: unknown): Generator<Node> {
  if (typeof value !== 'object' || value === null) return;
  if ('type' in value) yield value as Node;
  for (const child of Object.values(value)) yield* nodesIn(child);
}

/** No two of the drawn mutants overlap, so they can be applied together. */
export function drawMutants(candidates: readonly Mutant[], count: number, random: () => number): Mutant[] {
  const drawn: Mutant[] = [];
  let left = candidates;
  while (drawn.length < count && left.length > 0) {
    const mutant = left[Math.floor(random() * left.length)]!;
    drawn.push(mutant);
    left = left.filter((other) => !overlap(mutant, other));
  }
  return drawn;
}

function overlap(one: Mutant, other: Mutant): boolean {
  return one.path === other.path && one.start < other.end && other.start < one.end;
}

/** @param mutants of this source. They must not overlap. */
export function applyMutants(source: string, mutants: readonly Mutant[]): string {
  return mutants
    .toSorted((a, b) => b.start - a.start)
    .reduce((text, { start, end, replacement }) => text.slice(0, start) + replacement + text.slice(end), source);
}

export function describeMutant({ path, line, original, replacement }: Mutant): string {
  const oneLine = (code: string): string => code.replace(/\s+/g, ' ');
  return `${path}:${line}: \`${oneLine(original)}\` became \`${oneLine(replacement)}\``;
}
