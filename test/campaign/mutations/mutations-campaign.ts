// `mutations`: changes random conditions in recent code, and lists the changes that no test notices.
import { spawnSync } from 'node:child_process';
import process from 'node:process';
import { hours } from '../../../src/index.js';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { ROOT } from '../../support/repository-root.js';
import { scattered } from '../../support/seeded.js';
import type { Campaign } from '../campaign.js';
import { changedMutants } from './changed-mutants.js';
import { CheckoutCopy } from './checkout-copy.js';
import { findSurvivors } from './find-survivors.js';
import { describeMutant, drawMutants, type Mutant } from './mutants.js';
import { STAGES } from './suites.js';
import { VitestRuns } from './vitest-runs.js';

const DEFAULT_COUNT = 30;
const MAX_SURVIVING_SHARE = 1 / 4;
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

let candidates: readonly Mutant[] = [];
let copy: CheckoutCopy | undefined;
let vitest: VitestRuns | undefined;
const lines: string[] = [];

export const mutationsCampaign: Campaign = {
  name: 'mutations',
  says: 'changes random conditions on the lines that changed since a commit; at most a quarter pass the tests',
  defaultRuns: 1,
  runLimitMs: hours(6),
  choices: { since: [], count: [], filter: [], tests: Object.keys(STAGES) },
  async setUp({ since, count = '', filter = '' }) {
    const commit = since || LAST_RELEASE;
    if (!/^([1-9]\d*)?$/.test(count)) return `--count needs a whole number of 1 or more, got "${count}"`;
    if (spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: ROOT }).status !== 0) {
      return `this clone does not contain commit ${commit}`;
    }
    // An empty text would select every file.
    const parts = filter === '' ? [''] : filter.split(',').filter((part) => part !== '');
    candidates = changedMutants(ROOT, commit).filter(({ path }) => parts.some((part) => path.includes(part)));
    if (candidates.length === 0) return `no condition has changed since ${commit} in the selected files`;
    for (const signal of SIGNALS) process.on(signal, stopBySignal);
    copy = new CheckoutCopy(ROOT);
    vitest = new VitestRuns(copy);
    return undefined;
  },
  async run(seed, _minutes, { count, tests = '' }) {
    const mutants = drawMutants(candidates, Number(count || DEFAULT_COUNT), scattered(seed));
    const { caught, survivors, brokenFiles } = await findSurvivors(mutants, STAGES[tests]!, vitest!);
    const figure = `${survivors.length} of ${mutants.length} mutants survived`;
    lines.push(
      `seed ${seed}: ${figure}`,
      ...survivors.map((mutant) => `  survived: ${describeMutant(mutant)}`),
      ...[...caught].map(([mutant, file]) => `  caught by ${file}: ${describeMutant(mutant)}`),
    );
    return [
      ...(survivors.length > mutants.length * MAX_SURVIVING_SHARE ? [figure] : []),
      ...brokenFiles.map((file) => `${file} fails without a mutant`),
    ];
  },
  summary: () => [`${candidates.length} possible mutants`, ...lines].join('\n'),
  tearDown: async () => cleanUp(),
};

function cleanUp(): void {
  vitest?.stop();
  copy?.remove();
}

/** Vitest has its own process group, which a Ctrl-C in the terminal does not reach. */
function stopBySignal(signal: NodeJS.Signals): void {
  cleanUp();
  // Only now, because npm forwards a second copy of the signal, which would end the cleanup halfway.
  process.off(signal, stopBySignal);
  process.kill(process.pid, signal);
}
