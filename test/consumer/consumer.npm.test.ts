// Runs the packed package in each supported toolchain.
import { afterAll, beforeAll, expect, it } from 'vitest';
import { LINT_CASES } from '../support/fixtures/lint-cases.js';
import { announcedProblems } from '../support/oxlint.js';
import { TARBALL_OF_RUN } from '../support/package/packed-package.js';
import { ConsumerLab, TIMEOUT_MS } from './consumer-lab.js';
import { SETUPS } from './setups.js';

let lab: ConsumerLab;

beforeAll(() => (lab = new ConsumerLab(TARBALL_OF_RUN!)).prepare(), TIMEOUT_MS);
afterAll(() => lab.remove(), TIMEOUT_MS);

it.each(SETUPS.map((setup) => [setup.title, setup] as const))(
  'an application that installs the npm tarball can run a handler that retries a message: %s',
  { timeout: TIMEOUT_MS },
  async (_, setup) => {
    expect(await lab.run(setup)).toMatch(setup.output);
  },
);

it('workflows keep their signals with zone.js loaded, and startup names it', { timeout: TIMEOUT_MS }, async () => {
  const output = await lab.run({ project: 'esm', args: ['with-zone.mjs'] });
  expect(output).toBe('yes yes yes blocked; zone.js has replaced the global Promise');
});

it.each(['import', 'commonjs', 'esm-bundle', 'cjs-bundle'])(
  'the packed package serves the dashboard with its licence notices: %s',
  { timeout: TIMEOUT_MS },
  async (loader) => {
    expect(await lab.run({ project: 'esm', args: ['dashboard.mjs', loader] })).toBe('served');
  },
);

it('ESLint with TypeScript 6 reports the same mistakes as oxlint', { timeout: TIMEOUT_MS }, async () => {
  const sources = Object.values(LINT_CASES);
  lab.write('commonjs', 'lint-cases.json', JSON.stringify(sources));

  const output = await lab.run({ project: 'commonjs', args: ['standard/with-eslint.mjs'] });

  expect(JSON.parse(output)).toEqual(sources.map(announcedProblems));
});
