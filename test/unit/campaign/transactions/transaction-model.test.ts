// The transaction model detects each deliberately injected bug.
import { describe, expect, it } from 'vitest';
import { BREAKAGES, type Breakage } from '../../../campaign/transactions/breakages.js';
import { programOf } from '../../../campaign/transactions/generator.js';
import { NOTICES, isCalm, type Program } from '../../../campaign/transactions/program.js';
import { shrunk } from '../../../campaign/transactions/shrink.js';
import { runModel } from '../../../campaign/transactions/transaction-model.js';

const MOST_RUNS = 60;

/** How many programs it takes to find it by one of its rules; undefined: it is not found. */
async function runsUntilFound({ make, rules, from }: Breakage): Promise<number | undefined> {
  const mend = make();
  try {
    for (let run = 1; run <= MOST_RUNS; run++) {
      const { violations } = await runModel(programOf(from + run - 1));
      if (violations.some(({ rule }) => rules.includes(rule))) return run;
    }
    return undefined;
  } finally {
    mend();
  }
}

describe('the randomized transaction test detects an injected broker bug in which', () => {
  it.each(BREAKAGES.map((breakage) => [breakage.what, breakage] as const))('%s', async (_, breakage) => {
    expect(await runsUntilFound(breakage)).toBeDefined();
  });
});

describe('a randomly generated scenario for the transaction test', () => {
  it('is determined by its seed, and the seeds cover every kind of step', async () => {
    expect(programOf(7)).toEqual(programOf(7));
    const programs = Array.from({ length: 300 }, (_, seed) => programOf(seed));
    expect(new Set(programs.flatMap(({ steps }) => steps.map((step) => step.do))).size).toBe(14);
    expect(new Set(programs.map(({ setting }) => setting.notices)).size).toBe(NOTICES.length);
    const calm = programs.filter(isCalm).length;
    expect([calm > 60, calm < 240]).toEqual([true, true]);
    const first = await runModel(programOf(7));
    const second = await runModel(programOf(7));
    expect(second.story).toEqual(first.story);
  });

  it('that fails a check is shrunk to the fewest steps that still fail it', async () => {
    const program = programOf(3);
    const violates = async ({ steps }: Program): Promise<boolean> =>
      steps.some((step) => step.do === 'publish') && steps.some((step) => step.do === 'begin');
    const { setting, steps } = await shrunk(program, violates, 2_000);
    expect(setting).toMatchObject({ topics: [[expect.any(String)]], notices: 'all', latency: 0 });
    expect(steps.map((step) => step.do).sort()).toEqual(['begin', 'publish']);
  });
});
