// Reports `flow` operations inside a step. A replay skips the step, so it would not repeat them.
import { isStep } from '../analysis/workflow-code.js';
import type { Rule } from './rule.js';

const PASS_THE_VALUE = 'Call it before the step, and use the value in the step.';
const ADVICE_BY_OPERATION = new Map<string | undefined, string>([
  ['write', "Call `write` on the step's argument."],
  ['random', PASS_THE_VALUE],
  ['uuid', PASS_THE_VALUE],
  ['patched', PASS_THE_VALUE],
]);

export const noFlowInStep: Rule = {
  description: 'Disallow flow operations inside steps',
  check: (node, code) => {
    const operation = code.flow.operationOf(node);
    if (node.type !== 'CallExpression' || operation === undefined || !code.placesOf(node).some(isStep)) {
      return undefined;
    }
    const advice =
      ADVICE_BY_OPERATION.get(operation.name) ?? 'Call it from the workflow code, before or after the step.';
    return `\`${code.file.textOf(node.callee)}()\` is called inside a step, which blocks the workflow. ${advice}`;
  },
};
