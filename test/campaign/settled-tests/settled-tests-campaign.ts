// `settled-tests`: runs the slow test files that the gate leaves out, with the gate's servers and requirements.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { SETTLED_TESTS } from '../../../scripts/settled-tests.js';
import { minutes } from '../../../src/index.js';
import { ROOT } from '../../support/repository-root.js';
import type { Campaign } from '../campaign.js';

export const settledTestsCampaign: Campaign = {
  name: 'settled-tests',
  says: 'the slow tests of settled code, which the gate leaves out, pass in full',
  defaultRuns: 1,
  runLimitMs: minutes(60),
  async run() {
    const tests = spawn('bash', ['.ci/tests', 'test:integration', ...SETTLED_TESTS], { cwd: ROOT, stdio: 'inherit' });
    await once(tests, 'close');
    return tests.exitCode === 0 ? [] : ['the test run failed; its output is above'];
  },
  summary: () => `${SETTLED_TESTS.length} test files`,
};
