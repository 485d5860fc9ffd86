// Reports workflow code that awaits a service. The history does not record such a call.
import { externalNameOf } from '../analysis/external-names.js';
import { isAwaited, useOf } from '../analysis/promise-use.js';
import { comesFromService, isInjected } from '../analysis/services.js';
import { methodCallOf, type Call } from '../analysis/syntax.js';
import type { WorkflowCode } from '../analysis/workflow-code.js';
import { adviceFor } from './no-nondeterministic-call.js';
import type { Rule } from './rule.js';

/** Methods of promises and schemas. For a chain, the call at its start is reported. */
const LOCAL_METHODS = /^(then|catch|finally|map|flatMap|parseAsync|safeParseAsync)$/;

export const noServiceCallOutsideStep: Rule = {
  description: 'Disallow awaiting a service outside steps',
  check: (node, code) => {
    if ((node.type !== 'CallExpression' && node.type !== 'TaggedTemplateExpression') || !code.isInWorkflowCode(node)) {
      return undefined;
    }
    const { file } = code;
    if (node.type === 'CallExpression') {
      return awaitsService(node, code) ? messageFor(`${file.textOf(node.callee)}(...)`) : undefined;
    }
    const isQuery = isAwaited(file, node) && comesFromService(code, node.tag);
    return isQuery ? messageFor(`${file.textOf(node.tag)}\`...\``) : undefined;
  },
};

function awaitsService(call: Call, code: WorkflowCode): boolean {
  const { file, flow } = code;
  if (flow.operationOf(call) !== undefined || LOCAL_METHODS.test(methodCallOf(call)?.name ?? '')) return false;
  if (!isAwaited(file, call) && !isInjectedResultOfRun(call, code)) return false;
  const isReportedElsewhere = adviceFor(externalNameOf(file, call.callee)) !== undefined;
  return !isReportedElsewhere && comesFromService(code, call);
}

/** The worker awaits what `run` returns. An imported function in that place usually only builds the result. */
function isInjectedResultOfRun(call: Call, code: WorkflowCode): boolean {
  const use = useOf(call);
  if (use.kind !== 'returned' || !code.isRunFunction(use.from)) return false;
  const origins = code.file.subtreeOf(call.callee).flatMap((part) => code.file.trace(part));
  return origins.some((origin) => isInjected(code, origin));
}

function messageFor(text: string): string {
  const call = text.replace(/\s+/g, '');
  return `\`${call}\` is awaited outside a step, so each replay of the workflow calls it again. Write \`await flow.step(name, () => ${call})\`.`;
}
