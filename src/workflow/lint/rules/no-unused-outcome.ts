// Reports outcomes, messages and failures that are created but have no effect. They are data, but they read as actions.
import { externalNameOf } from '../analysis/external-names.js';
import { useOf } from '../analysis/promise-use.js';
import type { SourceFile } from '../analysis/source-file.js';
import { keyOf, methodCallOf, parentOf, unwrap, type Call, type Node } from '../analysis/syntax.js';
import type { WorkflowCode } from '../analysis/workflow-code.js';
import type { Rule } from './rule.js';

const OUTCOMES = /^(success|skip|retry|retryAfter|defer|poison|dependencyDown|fatal)$/;

export const noUnusedOutcome: Rule = {
  description: 'Require outcomes to be returned, messages to be sent and failures to be thrown',
  otherFiles: /['"]pulsework['"]/,
  check: (node, code) => {
    if (node.type !== 'CallExpression') return undefined;
    const call = `\`${code.file.textOf(node.callee)}()\``;
    if (OUTCOMES.test(coreNameOf(code.file, node.callee))) return checkOutcome(node, call, code);
    if (!isDropped(node)) return undefined;
    if (code.flow.memberOf(node.callee) === 'failure') return `${call} only creates an error. Put \`throw\` before it.`;
    const method = methodCallOf(node);
    if (method?.name !== 'message' || !isTopic(code.file, method.receiver)) return undefined;
    return `${call} only creates a message. Pass it to \`success()\`, or use a publisher.`;
  },
};

function checkOutcome(node: Call, call: string, code: WorkflowCode): string | undefined {
  const consumer = consumerOf(node);
  const use = useOf(consumer);
  const isThrown = parentOf(consumer)?.type === 'ThrowStatement';
  const isResult = use.kind === 'returned' && code.isRunFunction(use.from);
  if (isResult || ((isThrown || isDropped(node)) && code.isInWorkflowCode(node))) {
    return `${call} has no effect in workflow code. Return a value, or \`throw flow.failure(reason)\` to fail the workflow.`;
  }
  if (isThrown) return `A thrown ${call} counts as an ordinary error. Return it.`;
  return isDropped(node) ? `${call} only creates an outcome. Put \`return\` before it.` : undefined;
}

/** The outermost expression that may have the value of `node`. None of these values is a promise, so `await` passes it on. */
function consumerOf(node: Node): Node {
  const parent = parentOf(node);
  const isBranch = parent?.type === 'ConditionalExpression' && unwrap(parent.test) !== node;
  return isBranch || parent?.type === 'AwaitExpression' || parent?.type === 'LogicalExpression'
    ? consumerOf(parent)
    : node;
}

function isDropped(node: Node): boolean {
  return parentOf(consumerOf(node))?.type === 'ExpressionStatement';
}

/** Without types, an imported topic is known only by its place in a `publishes` list. */
function isTopic(file: SourceFile, receiver: Node): boolean {
  const isDeclared = (origin: Node): boolean =>
    origin.type === 'CallExpression' && coreNameOf(file, origin.callee) === 'topic';
  const isListed = (use: Node): boolean => {
    const list = parentOf(use);
    return list?.type === 'ArrayExpression' && keyOf(parentOf(list) ?? list) === 'publishes';
  };
  return file.trace(receiver).some(isDeclared) || (file.bindingOf(receiver)?.references ?? []).some(isListed);
}

/** Other libraries have a `retry` or a `skip` too, so only an import from Pulsework itself counts. */
function coreNameOf(file: SourceFile, callee: Node): string {
  const external = externalNameOf(file, callee);
  return external?.module === 'pulsework' ? external.name : '';
}
