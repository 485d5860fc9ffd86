// Recognises services: objects and functions that come from outside the workflow, and so know nothing of its history.
import { externalNameOf } from './external-names.js';
import { isFunction, ownerOf, parentOf, unwrap, type Node } from './syntax.js';
import type { WorkflowCode } from './workflow-code.js';

/** Whether a value is a service, a member of one, or the result of calling one. */
export function comesFromService(code: WorkflowCode, expression: Node, seen = new Set<Node>()): boolean {
  const node = unwrap(expression);
  if (seen.has(node)) return false;
  seen.add(node);
  const { file, flow } = code;
  const origins = file.trace(node);
  if (flow.isFlow(node) || origins.some(isFunction)) return false;
  if (origins.some((origin) => isInjected(code, origin) || isDeclaredOutside(code, origin))) return true;
  // `this.db.table('orders')` is a part of the service, but a stored result such as `createLock()` may be anything.
  const sources =
    node.type === 'CallExpression' && !node.arguments.some((given) => flow.carriesFlow(given)) ? [node.callee] : [];
  return [...sources, ...file.membersOf(node).map(({ object }) => object)].some((source) =>
    comesFromService(code, source, seen),
  );
}

/** Whether a declaration is a constructor parameter or a field with a decorator such as `@inject`. */
export function isInjected({ file }: WorkflowCode, node: Node): boolean {
  if (node.type === 'PropertyDefinition') return ((node as Partial<typeof node>).decorators ?? []).length > 0;
  if (node.type === 'CallExpression') return externalNameOf(file, node.callee)?.name === 'inject';
  const owner = ownerOf(node);
  const member = parentOf(owner);
  const isInConstructor = member?.type === 'MethodDefinition' && member.kind === 'constructor';
  return (
    isInConstructor && isFunction(owner) && owner.params.some((parameter) => file.subtreeOf(parameter).includes(node))
  );
}

/** An import, a variable of the module, or a parameter of a function that creates the workflow. */
function isDeclaredOutside(code: WorkflowCode, node: Node): boolean {
  const isDeclaration = code.file.bindingOf(node)?.declarations.includes(node) === true;
  return isDeclaration && code.isOutsideWorkflows(node) && !code.flow.carriesFlow(node);
}
