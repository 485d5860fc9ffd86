// `released-tests`: the last release's own tests of public behaviour, from the git history, on this checkout's source.
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  existsSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import process from 'node:process';
import { hours } from '../../../src/index.js';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { ROOT } from '../../support/repository-root.js';
import { hasCommit } from '../../support/workflow/released-package.js';
import type { Campaign } from '../campaign.js';
import { checkResults } from './check-results.js';
import { EXPECTED_FAILURES } from './expected-failures.js';
import { forwardToThisCheckout } from './forwarding-modules.js';
import { checksSource, listPublicTests } from './public-tests.js';
import { RESULTS_FILE, type TestResult } from './results-reporter.js';

/** The release's Vitest projects, by what they need. */
const PROJECTS_BY_NEED: Readonly<Record<string, readonly string[]>> = {
  all: ['unit', 'framework', 'long', 'postgres', 'integration'],
  node: ['unit', 'framework', 'long'],
  postgres: ['postgres'],
  pulsar: ['integration'],
};
/** Without these, the tests of a missing server would be skipped and the campaign would pass. */
const REQUIRE_SERVERS = { PULSEWORK_REQUIRE_BROKER: '1', PULSEWORK_REQUIRE_POSTGRES: '1' };
const REPORTER = join(ROOT, 'test/campaign/released-tests/results-reporter.ts');

let release: string | undefined;
let files: readonly string[] = [];
let vitest: ChildProcess | undefined;
let summary = '';

export const releasedTestsCampaign: Campaign = {
  name: 'released-tests',
  says: "runs the last release's tests of public behaviour on this checkout; only the listed corrections fail",
  defaultRuns: 1,
  runLimitMs: hours(6),
  choices: { needs: Object.keys(PROJECTS_BY_NEED), filter: [], workers: [] },
  async setUp({ filter = '', workers = '' }) {
    if (!/^([1-9]\d*)?$/.test(workers)) return `--workers needs a whole number of 1 or more, got "${workers}"`;
    if (!hasCommit(LAST_RELEASE)) return `this clone does not contain commit ${LAST_RELEASE}`;
    const folder = (release = extractRelease());
    const parts = filter.split(',');
    files = listPublicTests(folder, await forwardToThisCheckout(folder)).filter((path) =>
      parts.some((part) => path.includes(part)),
    );
    return files.length > 0 ? undefined : `no test of public behaviour has "${filter}" in its path`;
  },
  async run(_seed, _minutes, { needs = '', workers = '' }) {
    const checked = checkResults(await runVitest(release!, PROJECTS_BY_NEED[needs]!, workers), EXPECTED_FAILURES);
    summary = checked.summary;
    return checked.violations;
  },
  summary: () => summary,
  async tearDown() {
    if (vitest?.kill() === true) await once(vitest, 'close');
    if (release !== undefined) rmSync(release, { recursive: true, force: true });
  },
};

function extractRelease(): string {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), 'pulsework-released-tests-')));
  // Some tests run a program as another user.
  chmodSync(folder, 0o755);
  execFileSync('git', ['archive', '-o', join(folder, 'release.tar'), LAST_RELEASE], { cwd: ROOT });
  execFileSync('tar', ['xf', 'release.tar'], { cwd: folder });
  symlinkSync(join(ROOT, 'node_modules'), join(folder, 'node_modules'), 'junction');
  runAllOnSource(join(folder, 'vitest.config.ts'));
  return folder;
}

/** The release runs the long and server tests of some folders only on its package, which has none of this checkout's internals. */
function runAllOnSource(config: string): void {
  const text = readFileSync(config, 'utf8');
  const exclusion = '[`${PACKED}/**`]';
  if (!text.includes(exclusion)) throw new Error(`the release's Vitest config no longer contains ${exclusion}`);
  writeFileSync(config, text.replaceAll(exclusion, '[]'));
}

async function runVitest(folder: string, projects: readonly string[], workers: string): Promise<TestResult[]> {
  const results = join(folder, RESULTS_FILE);
  rmSync(results, { force: true });
  const args = [
    join(ROOT, 'node_modules/vitest/vitest.mjs'),
    'run',
    ...projects.map((project) => `--project=${project}`),
    '--reporter=dot',
    `--reporter=${REPORTER}`,
    // The cache is in the shared `node_modules`, and no later run has this folder's paths.
    '--experimental.fsModuleCache=false',
    ...files.map((file) => join(folder, file)),
  ];
  // With `CI`, a missing snapshot fails. The variable for the workers also overrides a project's own setting.
  const env = {
    ...process.env,
    ...REQUIRE_SERVERS,
    CI: 'true',
    ...(workers !== '' && { VITEST_MAX_WORKERS: workers }),
  };
  vitest = spawn(process.execPath, args, { cwd: folder, env, stdio: ['ignore', process.stderr, process.stderr] });
  const [code] = (await once(vitest, 'close')) as [number | null];
  if (!existsSync(results)) throw new Error(`Vitest exited with ${code} before it reported any result`);
  return (JSON.parse(readFileSync(results, 'utf8')) as TestResult[]).filter((result) => !checksSource(result));
}
