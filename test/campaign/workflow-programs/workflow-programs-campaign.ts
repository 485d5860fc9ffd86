// `workflow-programs`: a generated workflow must behave the same with eviction and replay as in plain memory.
import { isDeepStrictEqual } from 'node:util';
import fc from 'fast-check';
import type { Campaign } from '../campaign.js';
import { durableRun } from './durable-run.js';
import { programs, type Program } from './program.js';
import { referenceOf } from './reference.js';

const endings = new Map<string | undefined, number>();

export const workflowProgramsCampaign: Campaign = {
  name: 'workflow-programs',
  says: 'generates workflow programs; replaying at every await must give the states, effects and result of a plain execution',
  defaultRuns: 20_000,
  async run(seed) {
    const report = await fc.check(fc.asyncProperty(programs, compare), { seed, numRuns: 1, plugins: [fc.unbiased()] });
    return report.failed ? [`${String(report.errorInstance)} in ${JSON.stringify(report.counterexample)}`] : [];
  },
  summary: () => [...endings].map(([status, count]) => `${count} ${status}`).join(', '),
};

async function compare(program: Program): Promise<void> {
  const expected = await referenceOf(program);
  fc.pre(expected !== undefined);
  const actual = await durableRun(
    program,
    expected.states.map(({ atMs }) => atMs),
  );
  endings.set(actual.end?.status, (endings.get(actual.end?.status) ?? 0) + 1);
  const pairs = [
    [actual.end, expected.end],
    [actual.effects, expected.effects],
    ...expected.states.map((state, at) => [actual.states[at], state]),
  ];
  for (const [got, wanted] of pairs)
    if (!isDeepStrictEqual(got, wanted))
      throw new Error(`expected ${JSON.stringify(wanted)}, got ${JSON.stringify(got)}`);
}
