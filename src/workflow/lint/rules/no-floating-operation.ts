// Reports `flow` operations whose promise is discarded. The workflow then continues, or ends, without waiting for them.
import { discardsPromises, useOf } from '../analysis/promise-use.js';
import { isFunction, methodCallOf, parentOf, type Call, type Node } from '../analysis/syntax.js';
import { isStep, type WorkflowCode } from '../analysis/workflow-code.js';
import type { Rule } from './rule.js';

export const noFloatingOperation: Rule = {
  description: 'Require flow operations to be awaited, returned or kept',
  check: (node, code) => {
    if (node.type !== 'CallExpression' || code.placesOf(node).some(isStep)) return undefined;
    if (code.flow.operationOf(node) === undefined && discardsOperations(node, code)) {
      return (
        `\`${methodCallOf(node)?.name}\` does not wait for the operations that its callback starts. ` +
        'Use a `for...of` loop with `await`, or `await flow.all(items.map(...))`.'
      );
    }
    if (!returnsOperation(node, code) || !isDiscarded(node, code)) return undefined;
    return `The workflow does not wait for \`${code.file.textOf(node.callee)}()\`. Put \`await\` before it, return it, or keep its promise and await that later.`;
  },
};

function discardsOperations(call: Call, code: WorkflowCode): boolean {
  return (
    discardsPromises(call) &&
    code.file.functionsOf(call.arguments[0]).some((callback) => promisesOperation(callback, code))
  );
}

function isDiscarded(call: Call, code: WorkflowCode): boolean {
  const parent = parentOf(call);
  // `void` marks deliberate background work, but a sleep that nothing follows does no work.
  if (parent?.type === 'UnaryExpression' && code.flow.operationOf(call)?.name === 'sleep') return true;
  const use = useOf(call);
  const isDropped = use.kind === 'stored' ? isNeverConsumed(use.name, code) : use.kind === 'dropped';
  return isDropped && !isPartOfCombinator(call, code);
}

/** Whether every use of a variable drops its promise, as `if (!approval)` does. */
function isNeverConsumed(name: Node, { file }: WorkflowCode): boolean {
  const uses = file.bindingOf(name)?.references ?? [];
  return uses.length > 0 && uses.every((use) => useOf(use).kind === 'dropped');
}

/** `flow.all([a, b])` is reported once, and not for each of its parts. */
function isPartOfCombinator(call: Call, code: WorkflowCode): boolean {
  const list = parentOf(call);
  const combinator = list?.type === 'ArrayExpression' ? parentOf(list) : undefined;
  return combinator !== undefined && code.flow.operationOf(combinator) !== undefined;
}

/** Whether a call returns the promise of an operation. An imported helper may be synchronous, so it does not count. */
function returnsOperation(call: Call, code: WorkflowCode, seen = new Set<Node>()): boolean {
  const operation = code.flow.operationOf(call);
  if (operation !== undefined) return operation.isAsync;
  return code.file.functionsOf(call.callee).some((callee) => promisesOperation(callee, code, seen));
}

/** Whether a function returns a promise that waits for an operation. */
function promisesOperation(owner: Node, code: WorkflowCode, seen = new Set<Node>()): boolean {
  if (seen.has(owner) || !isFunction(owner)) return false;
  seen.add(owner);
  return code.file.nodesOf(owner).some((node) => {
    if (node.type !== 'CallExpression') return false;
    const { kind } = useOf(node);
    if (kind === 'awaited') return code.flow.carriesFlow(node) || code.flow.startsOperation(node);
    return kind === 'returned' && returnsOperation(node, code, seen);
  });
}
