// Questions about a syntax tree that need no knowledge of scopes.
import type * as Syntax from '@oxc-project/types';

export type Node = Syntax.Node;
export type Call = Syntax.CallExpression;
export type FunctionNode = Syntax.Function | Syntax.ArrowFunctionExpression;
export type ClassNode = Syntax.Class;
export type MemberNode = Syntax.MethodDefinition | Syntax.PropertyDefinition;

/** Nodes that have the value of their `expression`. */
const WRAPPERS = new Set([
  'ChainExpression',
  'ParenthesizedExpression',
  'TSAsExpression',
  'TSInstantiationExpression',
  'TSNonNullExpression',
  'TSSatisfiesExpression',
  'TSTypeAssertion',
]);

export function unwrap(node: Node): Node {
  return WRAPPERS.has(node.type) ? unwrap((node as Syntax.ChainExpression).expression) : node;
}

/** The nearest ancestor that is not a cast or a similar wrapper. */
export function parentOf(node: Node): Node | undefined {
  // The parent of the program is null.
  const parent = node.parent ?? undefined;
  return parent !== undefined && WRAPPERS.has(parent.type) ? parentOf(parent) : parent;
}

/** Nearest first. */
export function ancestorsOf(node: Node): Node[] {
  const ancestors: Node[] = [];
  for (let next = parentOf(node); next !== undefined; next = parentOf(next)) ancestors.push(next);
  return ancestors;
}

export function isWithin(node: Node, container: Node): boolean {
  return startOf(container) <= startOf(node) && endOf(node) <= endOf(container);
}

export function startOf(node: Node): number {
  return node.range?.[0] ?? node.start;
}

export function endOf(node: Node): number {
  return node.range?.[1] ?? node.end;
}

export function isFunction(node: Node): node is FunctionNode {
  return ['FunctionDeclaration', 'FunctionExpression', 'ArrowFunctionExpression'].includes(node.type);
}

export function isClass(node: Node): node is ClassNode {
  return node.type === 'ClassDeclaration' || node.type === 'ClassExpression';
}

export function isLoop(node: Node): boolean {
  return /^(For|ForIn|ForOf|While|DoWhile)Statement$/.test(node.type);
}

/** The function, field initialiser or program that evaluates a node. */
export function ownerOf(node: Node): Node {
  let owner = parentOf(node) ?? node;
  while (!isFunction(owner) && owner.type !== 'PropertyDefinition' && owner.type !== 'Program') {
    owner = parentOf(owner) ?? owner;
  }
  return owner;
}

/** The name of a member access, a property or a class member, unless it is computed at runtime. */
export function keyOf(node: Node): string | undefined {
  if (!('computed' in node)) return undefined;
  const key = 'property' in node ? node.property : 'key' in node ? node.key : undefined;
  if (key?.type === 'PrivateIdentifier') return `#${key.name}`;
  if (key?.type === 'Literal') return String(key.value);
  return key?.type === 'Identifier' && !node.computed ? key.name : undefined;
}

/** For `receiver.name(...)`. */
export function methodCallOf(node: Node): { readonly receiver: Node; readonly name: string } | undefined {
  const callee = node.type === 'CallExpression' ? unwrap(node.callee) : undefined;
  if (callee?.type !== 'MemberExpression') return undefined;
  return { receiver: unwrap(callee.object), name: keyOf(callee) ?? '' };
}

/** The member access whose object is `node`. */
export function accessOn(node: Node): Node | undefined {
  const parent = parentOf(node);
  return parent?.type === 'MemberExpression' && unwrap(parent.object) === node ? parent : undefined;
}

/** The call whose callee is `node`. */
export function callOf(node: Node): Call | undefined {
  const parent = parentOf(node);
  return parent?.type === 'CallExpression' && unwrap(parent.callee) === node ? parent : undefined;
}

/** The name or pattern of a parameter, without its modifiers and default value. */
export function patternOf(parameter: Node): Node {
  if (parameter.type === 'TSParameterProperty') return patternOf(parameter.parameter);
  return parameter.type === 'AssignmentPattern' ? parameter.left : parameter;
}

/** Whether a node is assigned to, incremented or deleted, also as a part of a destructuring assignment. */
export function isWriteTarget(node: Node): boolean {
  const parent = parentOf(node);
  if (parent === undefined) return false;
  if (parent.type === 'AssignmentExpression') return unwrap(parent.left) === node;
  if (parent.type === 'UnaryExpression') return parent.operator === 'delete';
  if (parent.type === 'AssignmentPattern') return unwrap(parent.left) === node;
  if (parent.type === 'Property') return unwrap(parent.value) === node && parentOf(parent)?.type === 'ObjectPattern';
  return ['UpdateExpression', 'ArrayPattern', 'RestElement'].includes(parent.type);
}
