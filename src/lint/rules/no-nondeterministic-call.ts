// Reports the clock, randomness, timers and `fetch` in workflow code.
import { externalNameOf, type ExternalName } from '../analysis/external-names.js';
import type { Rule } from './rule.js';

const DIFFERS = 'returns a different value in each replay of the workflow.';

/** Matches `name` for a global and `module.name` for an import. The first match applies. */
const ADVICE_BY_PATTERN: readonly (readonly [RegExp, string])[] = [
  [/^Date$/, `${DIFFERS} Use \`new Date(flow.now())\`.`],
  [
    /^(Date\.now|(perf_hooks\.)?performance\.now|process\.(uptime|hrtime(\.bigint)?)|Temporal\.Now\.(instant|plain\w+|zoned\w+))$/,
    `${DIFFERS} Use \`flow.now()\`.`,
  ],
  [/^(Math\.random|crypto\.randomInt)$/, `${DIFFERS} Use \`flow.random()\`.`],
  [/^(crypto\.(webcrypto\.)?randomUUID|uuid\.v[1467]|nanoid\.nanoid|ulid\.ulid)$/, `${DIFFERS} Use \`flow.uuid()\`.`],
  [
    /^crypto\.(webcrypto\.)?(randomBytes|randomFill(Sync)?|getRandomValues)$/,
    `${DIFFERS} Call it inside \`flow.step\`, and return the value.`,
  ],
  [
    /^((timers(\/promises|\.promises)?\.)?(set(Timeout|Interval|Immediate)|scheduler\.wait))$/,
    'starts a timer that a restart loses. Use `await flow.sleep(name, ms)`.',
  ],
  [/^AbortSignal\.timeout$/, 'starts a timer that a restart loses. Use the `timeoutMs` option of a step or scope.'],
  [
    /^((undici\.)?fetch|node-fetch)$/,
    'sends its request again in each replay of the workflow. Call it inside `flow.step`.',
  ],
];

export const noNondeterministicCall: Rule = {
  description: 'Disallow the clock, randomness, timers and fetch outside steps',
  check: (node, code) => {
    if ((node.type !== 'CallExpression' && node.type !== 'NewExpression') || !code.isInWorkflowCode(node)) {
      return undefined;
    }
    const advice = adviceFor(externalNameOf(code.file, node.callee));
    if (advice === undefined) return undefined;
    // Only `Date` is a constructor, and it reads the clock only without arguments.
    if (node.type === 'NewExpression' && node.arguments.length > 0) return undefined;
    return `\`${node.type === 'NewExpression' ? 'new ' : ''}${code.file.textOf(node.callee)}()\` ${advice}`;
  },
};

/** @returns undefined if the function is deterministic or unknown */
export function adviceFor(callee: ExternalName | undefined): string | undefined {
  const name = [callee?.module?.replace(/^node:/, ''), callee?.name].filter(Boolean).join('.');
  return ADVICE_BY_PATTERN.find(([pattern]) => pattern.test(name))?.[1];
}
