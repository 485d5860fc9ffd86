// Reports workflow code that awaits a service. The history does not record such a call.
import { externalNameOf } from '../analysis/external-names.js';
import { isAwaited } from '../analysis/promise-use.js';
import { comesFromService } from '../analysis/services.js';
import { methodCallOf } from '../analysis/syntax.js';
import { adviceFor } from './no-nondeterministic-call.js';
import type { Rule } from './rule.js';

/** Methods of promises and schemas. For a chain, the call at its start is reported. */
const LOCAL_METHODS = /^(then|catch|finally|map|flatMap|parseAsync|safeParseAsync)$/;

export const noServiceCallOutsideStep: Rule = {
  description: 'Disallow awaiting a service outside steps',
  check: (node, code) => {
    const { file, flow } = code;
    if (node.type !== 'CallExpression' || !code.isInWorkflowCode(node) || !isAwaited(file, node)) return undefined;
    if (flow.operationOf(node) !== undefined || LOCAL_METHODS.test(methodCallOf(node)?.name ?? '')) return undefined;
    const isReportedElsewhere = adviceFor(externalNameOf(file, node.callee)) !== undefined;
    if (isReportedElsewhere || !comesFromService(code, node)) return undefined;
    const call = `${file.textOf(node.callee).replace(/\s+/g, '')}(...)`;
    return `\`${call}\` is awaited outside a step, so each replay of the workflow calls it again. Write \`await flow.step(name, () => ${call})\`.`;
  },
};
