// The parts of the `mutations` campaign that start no process.
import { describe, expect, it } from 'vitest';
import { findSurvivors, type Tests } from '../../../campaign/mutations/find-survivors.js';
import { applyMutants, drawMutants, mutantsOf, type Mutant } from '../../../campaign/mutations/mutants.js';
import { NPM_TEST, STAGES, type Suite } from '../../../campaign/mutations/suites.js';
import { scattered } from '../../../support/seeded.js';

it.each([
  ['if (a) f();', ['if (true) f();', 'if (false) f();']],
  ['f("é" ? 1 : 2)', ['f(true ? 1 : 2)', 'f(false ? 1 : 2)']],
  [
    'if (a && (b || c)) f();',
    ['if (true && (b || c)) f();', 'if (a && (false || c)) f();', 'if (a && (b || false)) f();'],
  ],
  ['f(a === b)', ['f(true)', 'f(false)']],
  ['f(a < (b) || c)', ['f(false || c)', 'f(a < (b) || false)', 'f(a <= (b) || c)']],
  ['f({ ...(a && { a }) })', ['f({ ...(true && { a }) })']],
  ['type T = A extends B ? 1 : 2; f(a ?? b + 1)', []],
])('lists the mutants of `%s`', (source, mutated) => {
  expect(mutantsOf('a.ts', source).map((mutant) => applyMutants(source, [mutant]))).toEqual(mutated);
});

it('draws the same mutants for a seed, and only mutants that can be applied together', () => {
  const source = 'f(a < b);\nf(c === d);';
  const draw = (seed: number) => applyMutants(source, drawMutants(mutantsOf('a.ts', source), 30, scattered(seed)));
  const drawn = [1, 2, 3, 4, 5].map(draw);

  expect(draw(1)).toBe(drawn[0]);
  expect(new Set(drawn).size).toBeGreaterThan(1);
  for (const each of drawn) expect(each).toMatch(/^f\((true|false|a <= b)\);\nf\((true|false)\);$/);
});

describe('the search for survivors', () => {
  const mutantOf = (path: string): Mutant => mutantsOf(path, 'if (a) f();')[0]!;
  const cli = mutantOf('src/tools/cli/a.ts');
  const otherCli = mutantOf('src/tools/cli/b.ts');
  const lint = mutantOf('src/workflow/lint/c.ts');
  const postgres = mutantOf('src/stores/postgres/d.ts');

  async function search(mutants: Mutant[], failsByFile: Record<string, (mutants: readonly Mutant[]) => boolean>) {
    const runs: { suite: Suite; file: string; mutants: readonly Mutant[] }[] = [];
    const tests: Tests = {
      list: async ({ paths, needsServer = false }) =>
        Object.keys(failsByFile)
          .filter((file) => file.includes('.postgres') === needsServer)
          .filter((file) => paths.length === 0 || paths.some((path) => file.includes(path))),
      async run(suite, files, applied) {
        const passed: string[] = [];
        for (const file of files) {
          runs.push({ suite, file, mutants: applied });
          if (failsByFile[file]!(applied)) return { passed, failed: [file] };
          passed.push(file);
        }
        return { passed, failed: [] };
      },
    };
    const { caught, ...verdicts } = await findSurvivors(mutants, STAGES['all']!, tests);
    return { ...verdicts, caught: [...caught].map(([{ path }, file]) => `${path} by ${file}`), runs };
  }

  it('tries the nearest tests, then all tests once, then the tests on a server', async () => {
    const { caught, survivors, runs } = await search([cli, otherCli, lint, postgres], {
      'test/first': () => false,
      'test/far': (mutants) => mutants.includes(lint),
      'test/cli/near': (mutants) => mutants.includes(otherCli),
      'test/stores/a.postgres': (mutants) => mutants.includes(postgres),
      'test/last': () => false,
    });

    expect(caught).toEqual([
      'src/tools/cli/b.ts by test/cli/near',
      'src/workflow/lint/c.ts by test/far',
      'src/stores/postgres/d.ts by test/stores/a.postgres',
    ]);
    expect(survivors).toEqual([cli]);
    expect(runs.filter(({ file }) => /first|last/.test(file))).toEqual([
      { suite: NPM_TEST, file: 'test/first', mutants: [cli, lint, postgres] },
      { suite: NPM_TEST, file: 'test/last', mutants: [cli, postgres] },
    ]);
  });

  it('finds every mutant that one file catches', async () => {
    const { survivors } = await search([cli, otherCli, lint], {
      'test/far': (mutants) => mutants.includes(cli) || mutants.includes(lint),
    });

    expect(survivors).toEqual([otherCli]);
  });

  it('counts no catch by a file that fails without a mutant, fails once, or needs two mutants to fail', async () => {
    let runCount = 0;
    const verdicts = await search([cli, lint], {
      'test/broken': () => true,
      'test/cli/flaky': () => ++runCount === 1,
      'test/pair': (mutants) => mutants.length === 2,
    });

    expect(verdicts).toMatchObject({ caught: [], survivors: [cli, lint], brokenFiles: ['test/broken'] });
  });

  it('counts no catch by a file that fails once by chance, after another mutant has failed it', async () => {
    let runsAlone = 0;
    const { survivors } = await search([cli, lint], {
      'test/far': (mutants) => mutants.includes(cli) || (mutants.includes(lint) && ++runsAlone === 1),
    });

    expect(survivors).toEqual([lint]);
  });

  it('counts no catch by a file whose server goes down during the search', async () => {
    let runCount = 0;
    // The second run is the first one without a mutant.
    const verdicts = await search([cli, lint], { 'test/far': () => ++runCount !== 2 });

    expect(verdicts).toMatchObject({ caught: [], survivors: [cli, lint], brokenFiles: ['test/far'] });
  });
});
