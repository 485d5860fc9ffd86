// Reports a `catch` that continues after every error. A cancellation arrives as an error, so the workflow ignores it.
import { useOf } from '../analysis/promise-use.js';
import {
  ancestorsOf,
  isFunction,
  isLoop,
  isWithin,
  methodCallOf,
  ownerOf,
  parentOf,
  type Call,
  type Node,
} from '../analysis/syntax.js';
import type { WorkflowCode } from '../analysis/workflow-code.js';
import type { Rule } from './rule.js';

const MESSAGE =
  'This `catch` also catches a cancellation, so a cancelled workflow continues. ' +
  'Rethrow every error that you do not expect, such as any whose `code` is not `WORKFLOW_STEP_FAILED`.';

/** The names of imported functions that are taken to rethrow. */
const RETHROWING_NAME = /throw|assert|raise|reject|cancel|^(ensure|expect)/i;

export const noSwallowedCancellation: Rule = {
  description: 'Disallow a catch that swallows the cancellation of a workflow',
  check: (node, code) => {
    const { guarded, handler } = catchAt(node, code) ?? {};
    if (guarded === undefined || handler === undefined || !code.isInWorkflowCode(node)) return undefined;
    // The cancellation reaches `run` whatever a handler does, and cleanup code passes on the error that started it.
    if (code.isInHandler(node) || isInCleanup(node)) return undefined;
    if (!guarded.some((inner) => mayBeCancelled(inner, code))) return undefined;
    return checksCancellation(node, code) || rethrows(handler, code) ? undefined : MESSAGE;
  },
};

/** For a `catch` clause or a call of `catch`: the nodes whose errors it receives, and the code that handles them. */
function catchAt(
  node: Node,
  { file }: WorkflowCode,
): { guarded: readonly Node[]; handler: Node | undefined } | undefined {
  const statement = parentOf(node);
  if (node.type === 'CatchClause' && statement?.type === 'TryStatement') {
    const waits = file
      .nodesOf(ownerOf(node))
      .filter((own) => own.type === 'AwaitExpression' && isWithin(own, statement.block));
    return { guarded: waits.flatMap((wait) => promisesIn(wait, file)), handler: node };
  }
  const method = methodCallOf(node);
  if (node.type !== 'CallExpression' || (method?.name !== 'catch' && method?.name !== 'then')) return undefined;
  // Background work cannot keep a cancelled workflow running.
  if (['voided', 'dropped'].includes(useOf(node).kind)) return undefined;
  const [handler] = file.functionsOf(node.arguments[method.name === 'catch' ? 0 : 1]);
  return { guarded: promisesIn(method.receiver, file), handler };
}

/** The nodes of an expression, and the calls whose results it names. */
function promisesIn(expression: Node, file: WorkflowCode['file']): Node[] {
  return file.subtreeOf(expression).flatMap((node) => (file.bindingOf(node) === undefined ? [node] : file.trace(node)));
}

function mayBeCancelled(node: Node, code: WorkflowCode): boolean {
  if (node.type !== 'CallExpression' || !code.flow.startsOperation(node)) return false;
  return !isMarkedAsCleanup(node, code) && !isInCleanupScope(node, code);
}

/** The scope's function may be inline, or declared in the function that opens the scope. */
function isInCleanupScope(node: Node, code: WorkflowCode): boolean {
  const { file } = code;
  return ancestorsOf(node)
    .filter(isFunction)
    .flatMap((owner) => file.nodesOf(owner))
    .some(
      (call) =>
        call.type === 'CallExpression' &&
        isMarkedAsCleanup(call, code) &&
        file.functionsOf(call.arguments[1]).some((body) => isWithin(node, body)),
    );
}

function isMarkedAsCleanup(node: Call, { file }: WorkflowCode): boolean {
  const modes = file.propertyOf(node.arguments.at(-1), 'onCancel');
  return modes.some((mode) => /^['"]finish['"]/.test(file.textOf(mode)));
}

function isInCleanup(node: Node): boolean {
  return ancestorsOf(node).some((ancestor) => {
    if (ancestor.type === 'CatchClause') return ancestor.body.body.some(({ type }) => type === 'ThrowStatement');
    return ancestor.type === 'TryStatement' && ancestor.finalizer !== null && isWithin(node, ancestor.finalizer);
  });
}

/** Whether the function around the `catch` decides for itself what a cancellation means. */
function checksCancellation(node: Node, { file, flow }: WorkflowCode): boolean {
  return file.subtreeOf(ownerOf(node)).some((inner) => {
    if (inner.type === 'Literal') return inner.value === 'WORKFLOW_CANCELLED' && isWithin(inner, node);
    const isOutsideOtherCatches =
      isWithin(inner, node) || !ancestorsOf(inner).some(({ type }) => type === 'CatchClause');
    return inner.type === 'MemberExpression' && isOutsideOtherCatches && flow.memberOf(inner) === 'cancelled';
  });
}

/** Whether a handler throws always, or depending on the error. A limit on attempts alone lets a cancellation through. */
function rethrows(handler: Node, code: WorkflowCode): boolean {
  const nodes = code.file.subtreeOf(handler, (node) => node === handler || !isFunction(node));
  const throws = nodes.filter(
    (node) => node.type === 'ThrowStatement' || (node.type === 'CallExpression' && mayThrow(node, code)),
  );
  if (throws.length === 0) return nodes.some((node) => storesErrorToThrow(node, code));
  const tests = nodes.flatMap((node) => conditionOf(node) ?? []);
  const isUnconditional = (node: Node): boolean =>
    !ancestorsOf(node).some((ancestor) => isWithin(ancestor, handler) && conditionOf(ancestor) !== undefined);
  return throws.some(isUnconditional) || tests.some((test) => dependsOnError(test, handler, code));
}

function conditionOf(node: Node): Node | undefined {
  if (node.type === 'SwitchStatement') return node.discriminant;
  return node.type === 'IfStatement' || node.type === 'ConditionalExpression' ? node.test : undefined;
}

function dependsOnError(test: Node, handler: Node, { file }: WorkflowCode): boolean {
  return file
    .subtreeOf(test)
    .some((node) => file.bindingOf(node)?.declarations.some((name) => isWithin(name, handler)));
}

function mayThrow(call: Call, { file, flow }: WorkflowCode): boolean {
  if (flow.operationOf(call) !== undefined) return false;
  const callees = file.functionsOf(call.callee);
  if (callees.length === 0) return RETHROWING_NAME.test(methodCallOf(call)?.name ?? file.textOf(call.callee));
  return callees.some((callee) => file.nodesOf(callee).some(({ type }) => type === 'ThrowStatement'));
}

/** For `failure = error`, if later code throws `failure`. In a loop, the next attempt would come first. */
function storesErrorToThrow(node: Node, { file }: WorkflowCode): boolean {
  if (node.type !== 'AssignmentExpression' || ancestorsOf(node).some(isLoop)) return false;
  const uses = file.bindingOf(node.left)?.references ?? [];
  return uses.some((use) => ancestorsOf(use).some(({ type }) => type === 'ThrowStatement'));
}
