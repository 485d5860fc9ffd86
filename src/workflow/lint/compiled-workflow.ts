// Runs `no-mutation-in-step` on the text that `toString()` gives for a workflow's function or class. That text has no
// imports, types or decorators, and nothing that is declared outside it.
import { parse } from 'acorn';
import { analyze } from 'eslint-scope';
import { KEYS } from 'eslint-visitor-keys';
import { entryPointsOfClass, type EntryPoint } from './analysis/declared-workflows.js';
import type { SourceCode } from './analysis/linter-api.js';
import { SourceFile } from './analysis/source-file.js';
import { isClass, isFunction, keyOf, type Node } from './analysis/syntax.js';
import { WorkflowCode } from './analysis/workflow-code.js';
import { findLostChange } from './rules/no-mutation-in-step.js';

/** Methods that the engine calls, by name. */
export type MethodKinds = ReadonlyMap<string | undefined, EntryPoint['kind']>;

/** With `keepNames`, as under tsx, esbuild passes each named function through this helper. */
const NAME_HELPER = /^__name\d*$/;

/** Returns the variables and fields that a step changes and the workflow then reads. Source that does not parse has none. */
export function findLostChanges(source: string, methodKinds: MethodKinds): string[] {
  // A method is not an expression.
  const sourceCode = parseSource(`(${source})`) ?? parseSource(`({${source}})`);
  if (sourceCode === undefined) return [];
  const file = new SourceFile(sourceCode);
  const code = new WorkflowCode(file, entryPointsOf(file, methodKinds));
  return [...new Set(file.nodes.flatMap((node) => findLostChange(node, code) ?? []))];
}

function entryPointsOf(file: SourceFile, methodKinds: MethodKinds): EntryPoint[] {
  const root = file.nodes.find((node) => isClass(node) || isFunction(node));
  if (root === undefined) return [];
  if (!isClass(root)) return [{ owner: root, kind: 'run' }];
  return entryPointsOfClass(file, root, (member) => [methodKinds.get(keyOf(member)) ?? []].flat());
}

function parseSource(text: string): SourceCode | undefined {
  try {
    const program = parse(text, {
      ecmaVersion: 'latest',
      sourceType: 'module',
      ranges: true,
      checkPrivateFields: false,
      allowSuperOutsideMethod: true,
    });
    const ast = link(program as unknown as Node, undefined);
    const scopeManager = analyze(program as never, { ecmaVersion: 2026, sourceType: 'module', childVisitorKeys: KEYS });
    const getText = ({ start, end }: Node): string => text.slice(start, end);
    return { ast, text, visitorKeys: KEYS, scopeManager: scopeManager as never, getText };
  } catch {
    return undefined;
  }
}

/** Sets `parent` throughout a tree, as a linter does, and removes the name helper. @returns the node for this place */
function link(given: Node, parent: Node | undefined): Node {
  const node = withoutNameHelper(given);
  Reflect.set(node, 'parent', parent);
  const linkChild = (child: Node | null | undefined): unknown => child && link(child, node);
  for (const key of KEYS[node.type] ?? []) {
    const children = Reflect.get(node, key) as Node | (Node | null)[] | null | undefined;
    Reflect.set(node, key, Array.isArray(children) ? children.map(linkChild) : linkChild(children));
  }
  return node;
}

function withoutNameHelper(node: Node): Node {
  const isHelper =
    node.type === 'CallExpression' && node.callee.type === 'Identifier' && NAME_HELPER.test(node.callee.name);
  return (isHelper ? node.arguments[0] : undefined) ?? node;
}
