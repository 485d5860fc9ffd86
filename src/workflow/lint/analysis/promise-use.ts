// Follows a promise to the place that consumes it.
import type { SourceFile } from './source-file.js';
import { accessOn, callOf, keyOf, methodCallOf, ownerOf, parentOf, unwrap, type Call, type Node } from './syntax.js';

/** Array methods that do not wait for the promises of their callback. */
const IGNORING_METHODS = /^(forEach|filter|some|every|find(Last)?(Index)?)$/;
const CHAIN_METHODS = /^(then|catch|finally)$/;
const COMBINATORS = /^(all|allSettled|race|any)$/;

export type PromiseUse =
  | { readonly kind: 'awaited' | 'voided' | 'dropped' | 'passed' }
  | { readonly kind: 'returned'; readonly from: Node }
  | { readonly kind: 'stored'; readonly name: Node };

/** What happens to the value of an expression. It looks through `then`, `all`, array literals and conditional expressions. */
export function useOf(node: Node): PromiseUse {
  const parent = parentOf(node);
  if (parent === undefined) return { kind: 'passed' };
  const outer = carrierOf(node, parent);
  if (outer !== undefined) return useOf(outer);
  if (parent.type === 'AwaitExpression' || (parent.type === 'ForOfStatement' && parent.await)) {
    return { kind: 'awaited' };
  }
  if (parent.type === 'ReturnStatement' || parent.type === 'ArrowFunctionExpression') {
    return { kind: 'returned', from: ownerOf(node) };
  }
  if (parent.type === 'VariableDeclarator') return { kind: 'stored', name: parent.id };
  if (parent.type === 'UnaryExpression') return { kind: parent.operator === 'void' ? 'voided' : 'dropped' };
  return { kind: parent.type === 'ExpressionStatement' || isTestOf(node, parent) ? 'dropped' : 'passed' };
}

/** Whether the code waits for a value, at once or after storing or returning it. */
export function isAwaited(file: SourceFile, node: Node, seen = new Set<Node>()): boolean {
  if (seen.has(node)) return false;
  seen.add(node);
  const use = useOf(node);
  if (use.kind === 'stored') {
    return (file.bindingOf(use.name)?.references ?? []).some((name) => isAwaited(file, name, seen));
  }
  if (use.kind !== 'returned') return use.kind === 'awaited';
  const receiver = callReceiving(use.from);
  const forwards = receiver !== undefined && /^(map|flatMap|then)$/.test(methodCallOf(receiver)?.name ?? '');
  return (forwards ? [receiver] : file.callsOf(use.from)).some((call) => isAwaited(file, call, seen));
}

/** Whether an array method discards the promises that its callback returns. */
export function discardsPromises(call: Call): boolean {
  const name = methodCallOf(call)?.name ?? '';
  if (name !== 'map' && name !== 'flatMap') return IGNORING_METHODS.test(name);
  // Awaiting an array does not wait for its items.
  return parentOf(call)?.type === 'AwaitExpression' || useOf(call).kind === 'dropped';
}

/** The expression whose value includes that of `node`. */
function carrierOf(node: Node, parent: Node): Node | undefined {
  const access = accessOn(node);
  if (access !== undefined) return CHAIN_METHODS.test(keyOf(access) ?? '') ? callOf(access) : undefined;
  if (parent.type === 'CallExpression') return COMBINATORS.test(methodCallOf(parent)?.name ?? '') ? parent : undefined;
  if (parent.type === 'ConditionalExpression') return isTestOf(node, parent) ? undefined : parent;
  return ['LogicalExpression', 'ArrayExpression', 'SpreadElement'].includes(parent.type) ? parent : undefined;
}

function isTestOf(node: Node, parent: Node): boolean {
  return 'test' in parent && parent.test !== null && unwrap(parent.test) === node;
}

function callReceiving(argument: Node): Call | undefined {
  const parent = parentOf(argument);
  return parent?.type === 'CallExpression' && unwrap(parent.callee) !== argument ? parent : undefined;
}
