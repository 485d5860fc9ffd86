// `pulsework init` follows the project's package manager. test/compat/install.npm.test.ts installs such a project.
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { projectWith } from '../../support/fixtures/project-folder.js';
import { runCli } from '../../support/fixtures/run-cli.js';

const RUN_BY_NPM = { npm_config_user_agent: 'npm/12.2.3 node/v26.15.1 linux x64 workspaces/false' };
const RUN_BY_PNPM = { npm_config_user_agent: 'pnpm/12.31.0 npm/? node/? linux x64' };
const PNPM_INSTALL = 'pnpm install --no-frozen-lockfile';

const naming = (packageManager: unknown): Record<string, string> => ({
  'package.json': JSON.stringify({ packageManager }),
});
const read = (folder: string, file: string): string => readFileSync(join(folder, file), 'utf8');

it.each([
  { name: 'no sign of a manager', files: {}, env: {}, install: 'npm install' },
  { name: 'a run by pnpm', files: {}, env: RUN_BY_PNPM, install: PNPM_INSTALL },
  { name: 'a run by an unknown manager', files: {}, env: { npm_config_user_agent: 'vlt/1' }, install: 'npm install' },
  { name: "npm's lock file", files: { 'package-lock.json': '' }, env: RUN_BY_PNPM, install: 'npm install' },
  { name: "pnpm's lock file", files: { 'pnpm-lock.yaml': '' }, env: RUN_BY_NPM, install: PNPM_INSTALL },
  { name: "Yarn's lock file", files: { 'yarn.lock': '' }, env: RUN_BY_NPM, install: 'yarn install' },
  { name: "Bun's lock file", files: { 'bun.lock': '' }, env: RUN_BY_NPM, install: 'bun install' },
  {
    name: "a packageManager field beside another manager's lock file",
    files: { ...naming('pnpm@12.31.0+sha512.0a'), 'yarn.lock': '' },
    env: RUN_BY_NPM,
    install: PNPM_INSTALL,
  },
  {
    name: 'a pnpm workspace around it',
    files: { '../pnpm-workspace.yaml': 'allowBuilds: { esbuild: true }' },
    env: RUN_BY_NPM,
    install: PNPM_INSTALL,
  },
])('`init --install` runs "$install" in a project with $name, and names it if it fails', async (each) => {
  const cwd = projectWith(each.files);

  const result = await runCli(['init', '--install'], { cwd, env: { ...each.env, PATH: cwd } });

  expect(result).toMatchObject({ code: 1, stdout: '' });
  // The shell names the program that it did not find.
  expect(result.stderr).toMatch(new RegExp(`\\b${each.install.split(' ')[0]}\\b.*not (found|recognized)`));
  expect(result.stderr).toContain(`"${each.install}" failed; repeat it in ${cwd}`);
  expect(existsSync(join(cwd, 'pulsework.config.ts'))).toBe(true);
});

it.each(['echo > ran; npm@12.0.0', 'constructor@1.0.0', '', 12])(
  '`init` rejects the packageManager %j before it writes or runs anything',
  async (packageManager) => {
    const cwd = projectWith(naming(packageManager));

    const result = await runCli(['init', '--install'], { cwd, env: { PATH: cwd } });

    expect(result).toMatchObject({ code: 2, stderr: expect.stringContaining('must name pnpm, yarn, bun or npm') });
    expect(readdirSync(cwd)).toEqual(['package.json']);
  },
);

it('the version in the packageManager field reaches no shell and no Dockerfile', async () => {
  const cwd = projectWith(naming('pnpm@12; echo > ran'));

  const { stderr } = await runCli(['init', '--install'], { cwd, env: { PATH: cwd } });

  expect(stderr).toContain(`"${PNPM_INSTALL}" failed`);
  expect(existsSync(join(cwd, 'ran'))).toBe(false);
  expect(read(cwd, 'Dockerfile')).not.toContain('echo');
});

it.each([
  { packageManager: 'pnpm@12.31.0', version: '12.31.0' },
  { packageManager: 'pnpm@12.31.0+sha512.0a', version: '12.31.0' },
  { packageManager: 'pnpm@12.31.0 && echo', version: '12' },
  { packageManager: undefined, version: '12' },
])('the Dockerfile installs pnpm $version for the packageManager $packageManager', async (each) => {
  const cwd = projectWith(naming(each.packageManager));

  await runCli(['init'], { cwd, env: RUN_BY_PNPM });

  expect(read(cwd, 'Dockerfile')).toContain(`RUN npm install --global pnpm@${each.version}\n`);
});

it("a pnpm project's next steps, scripts and instructions do not use npm, which `pnpm init` locks out", async () => {
  const cwd = projectWith({ 'package.json': JSON.stringify({ dependencies: { pulsework: 'github:shop/pulsework' } }) });

  const { stdout, stderr } = await runCli(['init'], { cwd, env: RUN_BY_PNPM });

  expect(stdout).toContain(`Next:\n  ${PNPM_INSTALL}\n  pnpm exec pulsework dev\n`);
  const texts = [stdout, ...['package.json', 'AGENTS.md', 'deploy/kubernetes.yaml'].map((file) => read(cwd, file))];
  expect(texts.join('\n').match(/\bnp[mx] .*/g)).toBeNull();
  expect(read(cwd, 'Dockerfile')).toContain('RUN pnpm install --frozen-lockfile\n');
  expect(stderr).toBe('');
  expect(existsSync(join(cwd, '.npmrc'))).toBe(false);
});

it.each(['default', 'minimal'])("the %s template allows esbuild's script under pnpm only", async (template) => {
  const underPnpm = projectWith();
  const underNpm = projectWith();

  await runCli(['init', '--template', template], { cwd: underPnpm, env: RUN_BY_PNPM });
  await runCli(['init', '--template', template], { cwd: underNpm, env: RUN_BY_NPM });

  expect(read(underPnpm, 'pnpm-workspace.yaml')).toContain('allowBuilds:\n  esbuild: true\n');
  expect(existsSync(join(underNpm, 'pnpm-workspace.yaml'))).toBe(false);
});

it.each([
  { path: 'pnpm-workspace.yaml', text: 'allowBuilds:\n  sharp: true\n', flag: ' --allow-build=esbuild' },
  { path: 'pnpm-workspace.yaml', text: 'allowBuilds:\n  "esbuild": false\n', flag: '' },
  { path: '../pnpm-workspace.yaml', text: 'packages: [worker]\n', flag: ' --allow-build=esbuild' },
])('`init` keeps $path with $text, and has pnpm add esbuild unless it is decided', async ({ path, text, flag }) => {
  const cwd = projectWith({ [path]: text });

  const { stdout } = await runCli(['init'], { cwd, env: RUN_BY_PNPM });

  expect(stdout).toContain(`  ${PNPM_INSTALL}${flag}\n`);
  expect(read(cwd, path)).toBe(text);
  expect(existsSync(join(cwd, 'pnpm-workspace.yaml'))).toBe(path === 'pnpm-workspace.yaml');
});

it.each([
  { name: 'a Yarn project', files: { 'yarn.lock': '' } },
  { name: 'a Bun project', files: { 'bun.lock': '' } },
  { name: 'a member of a pnpm workspace', files: { '../pnpm-workspace.yaml': 'packages: [worker]' } },
])('$name gets a warning in place of a Dockerfile that cannot build', async ({ files }) => {
  const cwd = projectWith(files);
  const withOwn = projectWith({ ...files, Dockerfile: 'FROM node:26' });

  expect((await runCli(['init'], { cwd })).stderr).toContain('warning: init wrote no Dockerfile');
  expect(existsSync(join(cwd, 'Dockerfile'))).toBe(false);
  expect((await runCli(['init'], { cwd: withOwn })).stderr).toBe('');
});
