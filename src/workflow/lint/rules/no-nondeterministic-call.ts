// Reports randomness, stopwatches, timers and `fetch` in workflow code. `Date` and `Temporal.Now` show the workflow's
// time there, but not yet while its class is constructed.
import { externalNameOf, type ExternalName } from '../analysis/external-names.js';
import type { Rule } from './rule.js';

const DIFFERS = 'returns a different value in each replay of the workflow.';

const CLOCKS = /^(Date(\.now)?|Temporal\.Now\.(instant|plain\w+|zoned\w+))$/;

/** Matches `name` for a global and `module.name` for an import. The first match applies. */
const ADVICE_BY_PATTERN: readonly (readonly [RegExp, string])[] = [
  [
    /^((perf_hooks\.)?performance\.now|(os|process)\.uptime|process\.hrtime(\.bigint)?)$/,
    `${DIFFERS} Use \`flow.now()\`.`,
  ],
  [/^(Math\.random|crypto\.randomInt)$/, `${DIFFERS} Use \`flow.random()\`, or a step if the value must be secret.`],
  [
    /^(crypto\.(webcrypto\.)?randomUUID(v7)?|uuid\.v[1467]|nanoid\.nanoid|ulid\.ulid)$/,
    `${DIFFERS} Use \`flow.uuid()\`, or a step if the value must be secret.`,
  ],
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
  description: 'Disallow randomness, stopwatches, timers and fetch outside steps',
  check: (node, code) => {
    if ((node.type !== 'CallExpression' && node.type !== 'NewExpression') || !code.isInWorkflowCode(node)) {
      return undefined;
    }
    // Only `Date` is a constructor, and it reads the clock only without arguments.
    if (node.type === 'NewExpression' && node.arguments.length > 0) return undefined;
    const callee = externalNameOf(code.file, node.callee);
    const readsClockEarly = CLOCKS.test(patternNameOf(callee)) && code.isInConstruction(node);
    const advice = readsClockEarly ? `${DIFFERS} Set the field in \`run\`.` : adviceFor(callee);
    if (advice === undefined) return undefined;
    return `\`${node.type === 'NewExpression' ? 'new ' : ''}${code.file.textOf(node.callee)}()\` ${advice}`;
  },
};

/** @returns undefined if the function is deterministic or unknown */
export function adviceFor(callee: ExternalName | undefined): string | undefined {
  const name = patternNameOf(callee);
  return ADVICE_BY_PATTERN.find(([pattern]) => pattern.test(name))?.[1];
}

function patternNameOf(callee: ExternalName | undefined): string {
  return [callee?.module?.replace(/^node:/, ''), callee?.name].filter(Boolean).join('.');
}
