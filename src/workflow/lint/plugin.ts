// The plugin object that ESLint and oxlint load.
import { VERSION } from '../../core/base/version.js';
import type { RuleContext } from './analysis/linter-api.js';
import { workflowCodeOf } from './analysis/workflow-code.js';
import { noEnvironmentRead } from './rules/no-environment-read.js';
import { noFloatingOperation } from './rules/no-floating-operation.js';
import { noFlowInStep } from './rules/no-flow-in-step.js';
import { noMutationInStep } from './rules/no-mutation-in-step.js';
import { noNondeterministicCall } from './rules/no-nondeterministic-call.js';
import { noServiceCallOutsideStep } from './rules/no-service-call-outside-step.js';
import { noSwallowedCancellation } from './rules/no-swallowed-cancellation.js';
import { noUnusedOutcome } from './rules/no-unused-outcome.js';
import type { Rule } from './rules/rule.js';

/** A rule as the linters call it. The type is loose, so that it fits the plugin types of each ESLint version. */
interface LinterRule {
  readonly meta: { readonly type: 'problem'; readonly docs: { readonly description: string } };
  readonly create: (context: unknown) => { Program(): void };
}

interface LinterPlugin {
  readonly meta: { readonly name: string; readonly version: string };
  readonly rules: Record<string, LinterRule>;
}

interface FlatConfig {
  readonly name: string;
  readonly plugins: { readonly pulsework: LinterPlugin };
  readonly rules: Record<string, 'error'>;
}

const RECOMMENDED_RULES: Readonly<Record<string, Rule>> = {
  'no-nondeterministic-call': noNondeterministicCall,
  'no-service-call-outside-step': noServiceCallOutsideStep,
  'no-mutation-in-step': noMutationInStep,
  'no-floating-operation': noFloatingOperation,
  'no-flow-in-step': noFlowInStep,
  'no-swallowed-cancellation': noSwallowedCancellation,
};
/** A new rule in the recommended config would fail projects that pass today. */
const RULE_BY_NAME = {
  ...RECOMMENDED_RULES,
  'no-environment-read': noEnvironmentRead,
  'no-unused-outcome': noUnusedOutcome,
};

/**
 * Lint rules that find mistakes in workflows and handlers. In oxlint, list `pulsework/eslint` under `jsPlugins`.
 *
 * @example
 * // eslint.config.js
 * export default [...tseslint.configs.recommended, pulsework.configs.recommended];
 */
export const plugin: LinterPlugin & { readonly configs: { readonly recommended: FlatConfig } } = {
  meta: { name: 'pulsework', version: VERSION },
  rules: Object.fromEntries(Object.entries(RULE_BY_NAME).map(([name, rule]) => [name, toLinterRule(rule)])),
  configs: {
    recommended: {
      name: 'pulsework/recommended',
      // ESLint rejects two different objects under one name, and a user may list the plugin too.
      get plugins() {
        return { pulsework: plugin };
      },
      rules: Object.fromEntries(Object.keys(RECOMMENDED_RULES).map((name) => [`pulsework/${name}`, 'error'])),
    },
  },
};

function toLinterRule({ description, check, otherFiles }: Rule): LinterRule {
  return {
    meta: { type: 'problem', docs: { description } },
    create: (given) => ({
      Program: () => {
        const context = given as RuleContext;
        const code = workflowCodeOf(context.sourceCode, otherFiles);
        if (code === undefined) return;
        for (const node of code.file.nodes) {
          const message = check(node, code);
          if (message !== undefined) context.report({ node, message });
        }
      },
    }),
  };
}
