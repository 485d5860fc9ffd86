// `middle-releases`: the compatibility tests that the gate runs only for the oldest and the newest release.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import process from 'node:process';
import { minutes } from '../../../src/index.js';
import { MIDDLE_RELEASES_VARIABLE } from '../../compat/releases-to-check.js';
import { RELEASES } from '../../compat/stored-data.js';
import { hasCommit } from '../../support/git-history.js';
import { ROOT } from '../../support/repository-root.js';
import type { Campaign } from '../campaign.js';
import { WEEKLY_TIMEOUT_MS } from '../schedule.js';
import { CHECKS } from './checks.js';

/** Without the second, the tests of a missing server would be skipped and the campaign would pass. */
const VARIABLES = { [MIDDLE_RELEASES_VARIABLE]: '1', PULSEWORK_REQUIRE_POSTGRES: '1' };

let vitest: ChildProcess | undefined;

export const middleReleasesCampaign: Campaign = {
  name: 'middle-releases',
  says: 'runs the compatibility tests that the gate runs only for the oldest and the newest release; all pass',
  defaultRuns: 1,
  // The run must time out before the schedule kills this process, so that `tearDown` stops Vitest.
  runLimitMs: WEEKLY_TIMEOUT_MS - minutes(1),
  choices: { check: Object.keys(CHECKS) },
  async setUp() {
    const missing = RELEASES.find((release) => !hasCommit(release));
    return missing === undefined ? undefined : `this clone does not contain commit ${missing}`;
  },
  async run(_seed, _minutes, { check = '' }) {
    const { project, files } = CHECKS[check]!;
    const args = [
      join(ROOT, 'node_modules/vitest/vitest.mjs'),
      'run',
      `--project=${project}`,
      '--reporter=verbose',
      // The gate runs the other tests of these files.
      `--testNamePattern=${RELEASES.join('|')}`,
      ...files,
    ];
    const env = { ...process.env, ...VARIABLES };
    vitest = spawn(process.execPath, args, { cwd: ROOT, env, stdio: ['ignore', process.stderr, process.stderr] });
    const [code, signal] = (await once(vitest, 'close')) as [number | null, string | null];
    return code === 0 ? [] : [`Vitest ended with ${code ?? signal} on ${files.join(' and ')}`];
  },
  async tearDown() {
    if (vitest?.kill() === true) await once(vitest, 'close');
  },
};
