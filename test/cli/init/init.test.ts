// The projects of `pulsework init`. test/cli/init/tutorial.pulsar.test.ts installs and runs them.
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { NPM } from '../../../src/tools/cli/package-managers.js';
import { DEFAULT_TEMPLATE } from '../../../src/tools/cli/templates/default.js';
import { MINIMAL_TEMPLATE } from '../../../src/tools/cli/templates/minimal.js';
import { withCompatibleOpenTelemetry } from '../../../src/tools/cli/templates/opentelemetry-versions.js';
import { textOf } from '../../architecture/source-files.js';
import { projectWith } from '../../support/fixtures/project-folder.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { ROOT } from '../../support/repository-root.js';

it('the getting-started guide contains the handler source that `init` generates', () => {
  expect(textOf('docs/getting-started.md')).toContain(DEFAULT_TEMPLATE.sourceFiles['src/billing.ts']);
});

it("the `init` templates depend on the same package versions as this repository's devDependencies", () => {
  for (const { dependencies, devDependencies } of [DEFAULT_TEMPLATE, MINIMAL_TEMPLATE]) {
    expect(JSON.parse(textOf('package.json'))).toMatchObject({
      devDependencies: { ...dependencies, ...devDependencies },
    });
  }
});

it('the generated deploy/alerts.yaml has exactly the alerts of the observability guide', () => {
  const section = textOf('docs/guides/production/observability.md').split('\n## Alerts')[1]!.split('\n#')[0]!;
  const documented = section.match(/(?<=^\| `)\w+/gm);

  expect(documented).not.toBeNull();
  expect(DEFAULT_TEMPLATE.settingsFiles(NPM)['deploy/alerts.yaml']!.match(/(?<=alert: ).*/g)).toEqual(documented);
});

it.each(['default', 'minimal'])('the %s project requires the Node that Pulsework requires', async (template) => {
  const cwd = projectWith();
  const { engines } = JSON.parse(textOf('package.json')) as { engines: { node: string } };
  const major = /\d+/.exec(engines.node)![0];

  await runCli(['init', '--template', template], { cwd });

  expect(JSON.parse(readFileSync(join(cwd, 'package.json'), 'utf8'))).toMatchObject({
    engines,
    devDependencies: { '@types/node': expect.stringMatching(`^${major}\\.`) },
  });
});

it.each(['npm@12.2.3', 'pnpm@12.31.0'])(
  'both images of the Dockerfile for %s have the Node of `engines`',
  async (packageManager) => {
    const cwd = projectWith({ 'package.json': JSON.stringify({ packageManager }) });

    await runCli(['init'], { cwd });

    const { engines } = JSON.parse(readFileSync(join(cwd, 'package.json'), 'utf8')) as { engines: { node: string } };
    const majors = readFileSync(join(cwd, 'Dockerfile'), 'utf8').match(/(?<=^FROM node:)\d+/gm);
    expect(majors?.map((major) => `>=${major}`)).toEqual([engines.node, engines.node]);
  },
);

it("`init` keeps a project's own range of Node", async () => {
  const engines = { node: '26.15.1', npm: '>=12' };
  const cwd = projectWith({ 'package.json': JSON.stringify({ engines }) });

  await runCli(['init'], { cwd });

  expect(JSON.parse(readFileSync(join(cwd, 'package.json'), 'utf8'))).toHaveProperty('engines', engines);
});

it('the minimal template writes no deployment files', async () => {
  const result = await runCli(['init', '--template', 'minimal', '--json'], { cwd: projectWith() });

  const sources = ['pulsework.config.ts', 'src/billing.ts', 'src/billing.test.ts', 'orders.ndjson'];
  const settings = ['.gitignore', 'tsconfig.json', 'package.json'];
  expect(result.json()).toMatchObject([{ files: [...sources, ...settings] }]);
});

it("a new project's test script finds its test files, and fails if one of them does", async () => {
  const cwd = projectWith();
  await runCli(['init', '--template', 'minimal'], { cwd });
  symlinkSync(join(ROOT, 'node_modules'), join(cwd, 'node_modules'), 'junction');
  writeFileSync(join(cwd, 'src/billing.test.ts'), "console.log('billing ran' as string);");
  mkdirSync(join(cwd, 'src/new orders'));
  writeFileSync(join(cwd, 'src/new orders/refund.test.ts'), "throw new Error('refund failed');");

  const { status, stdout } = spawnSync(MINIMAL_TEMPLATE.scripts(NPM)['test']!, { shell: true, cwd, encoding: 'utf8' });

  expect(stdout).toContain('billing ran');
  expect(stdout).toContain('refund failed');
  expect(status).toBe(1);
});

it.each(['../pulsework.tgz', 'pulsework.tgz'])(
  '`init` puts the tarball %s in the project as pulsework.tgz, so that a Docker build can install it',
  async (path) => {
    const cwd = projectWith({
      [path]: '',
      'package.json': JSON.stringify({ dependencies: { pulsework: `file:${path}` } }),
    });

    expect(await runCli(['init'], { cwd })).toMatchObject({ code: 0, stderr: '' });

    expect(readFileSync(join(cwd, 'package.json'), 'utf8')).toContain('"pulsework": "file:pulsework.tgz"');
    expect(existsSync(join(cwd, 'pulsework.tgz'))).toBe(true);
  },
);

it.each([
  ['git+file:///repositories/pulsework', /a Docker build cannot reach git\+file:/],
  ['git+https://example.com/pulsework.git', /^$/],
])('init warns about the git URL %s only if it is local', async (pulsework, warning) => {
  const cwd = projectWith({ 'package.json': JSON.stringify({ dependencies: { pulsework } }) });

  expect((await runCli(['init'], { cwd })).stderr).toMatch(warning);
});

it.each(['git+https://example.com/pulsework.git#5931a704', 'git://example.com/pulsework.git', 'github:shop/pulsework'])(
  '`init` lets npm 12 install %s in a new project, and in its Docker build',
  async (pulsework) => {
    const cwd = projectWith({ 'package.json': JSON.stringify({ dependencies: { pulsework } }) });

    expect(await runCli(['init'], { cwd })).toMatchObject({ code: 0, stderr: '' });

    expect(readFileSync(join(cwd, '.npmrc'), 'utf8')).toBe('allow-git=root\n');
    expect(readFileSync(join(cwd, 'Dockerfile'), 'utf8')).toMatch(/^COPY .*\.npmrc.*\nRUN npm ci$/m);
  },
);

it('`init` writes no .npmrc for a tarball', async () => {
  const cwd = projectWith({
    'p.tgz': '',
    'package.json': JSON.stringify({ dependencies: { pulsework: 'file:p.tgz' } }),
  });

  await runCli(['init'], { cwd });

  expect(existsSync(join(cwd, '.npmrc'))).toBe(false);
});

it.each(['dependencies', 'devDependencies'])(
  '`init` only warns about npm 12 in a project with other %s, which may need git themselves',
  async (field) => {
    const packages = { pulsework: 'github:shop/pulsework', ledger: '1.0.0' };
    const cwd = projectWith({ 'package.json': JSON.stringify({ [field]: packages }) });

    expect((await runCli(['init'], { cwd })).stderr).toContain('npm 12 needs "allow-git=root" in .npmrc');
    expect(existsSync(join(cwd, '.npmrc'))).toBe(false);
  },
);

it.each([
  { npmrc: 'fund=false\n', warning: /npm 12 needs "allow-git=root"/ },
  { npmrc: 'allow-git=all\n', warning: /^$/ },
])("`init` keeps a project's .npmrc with $npmrc, and warns unless it allows git", async ({ npmrc, warning }) => {
  const manifest = JSON.stringify({ dependencies: { pulsework: 'github:shop/pulsework' } });
  const cwd = projectWith({ 'package.json': manifest, '.npmrc': npmrc });

  expect((await runCli(['init'], { cwd })).stderr).toMatch(warning);
  expect(readFileSync(join(cwd, '.npmrc'), 'utf8')).toBe(npmrc);
});

it('`init` warns if a Docker build cannot reach the Pulsework package, and if tsconfig.json lacks experimentalDecorators', async () => {
  const { stderr } = await runCli(['init'], { cwd: projectWith({ 'tsconfig.json': '{}' }) });

  expect(stderr).toMatch(/a Docker build cannot reach.*experimentalDecorators/s);
});

it("`init` keeps a project's oxlint settings, and warns that they lack the rules for workflows", async () => {
  const cwd = projectWith({ '.oxlintrc.json': '{}' });

  expect((await runCli(['init'], { cwd })).stderr).toContain('add the rules of "pulsework/eslint"');
  expect(readFileSync(join(cwd, '.oxlintrc.json'), 'utf8')).toBe('{}');
});

it("`init` writes an AGENTS.md that leads to the installed manual, and keeps a project's own", async () => {
  const folders = [projectWith(), projectWith({ 'AGENTS.md': 'Our rules' })];
  for (const cwd of folders) await runCli(['init'], { cwd });
  const [written = '', kept] = folders.map((cwd) => readFileSync(join(cwd, 'AGENTS.md'), 'utf8'));

  expect(written).toContain('node_modules/pulsework/llms.txt');
  expect(textOf(/docs\/\S+\.md/.exec(written)![0])).toContain('flow.patched');
  expect(kept).toBe('Our rules');
});

it.each([
  { name: 'lists', files: { 'package.json': JSON.stringify({ dependencies: { '@opentelemetry/api': '~1.9.0' } }) } },
  { name: 'has installed', files: { 'node_modules/@opentelemetry/api/package.json': '{ "version": "1.9.1" }' } },
] as const)('`init` adds OpenTelemetry SDK 2 to a project that $name API 1.9', async ({ files }) => {
  const cwd = projectWith(files);

  await runCli(['init'], { cwd });

  expect(readFileSync(join(cwd, 'package.json'), 'utf8')).toContain('"@opentelemetry/sdk-trace": "2.');
});

it.each([
  { apiVersion: undefined, sdk: 3 },
  { apiVersion: '^1.9.0', sdk: 2 },
  { apiVersion: 'latest', sdk: 3 },
  { apiVersion: '1.10.0', sdk: 3 },
])('a project with OpenTelemetry API $apiVersion gets SDK $sdk', ({ sdk, ...host }) => {
  const wanted = DEFAULT_TEMPLATE.dependencies;

  const chosen = withCompatibleOpenTelemetry(wanted, { ...host, hasOtherPackages: false });

  const names = Object.keys(wanted);
  const replaced = sdk === 2 ? names.filter((name) => name.startsWith('@opentelemetry/')) : [];
  expect(chosen['@opentelemetry/sdk-trace']).toMatch(new RegExp(`^${sdk}\\.`));
  expect(names.filter((name) => chosen[name] !== wanted[name])).toEqual(replaced);
});

it.each([
  { apiVersion: undefined, sdk: 2 },
  { apiVersion: '1.10.0', sdk: 3 },
])('a project with other packages and OpenTelemetry API $apiVersion gets SDK $sdk', ({ apiVersion, sdk }) => {
  const host = { apiVersion, hasOtherPackages: true };

  const chosen = withCompatibleOpenTelemetry(DEFAULT_TEMPLATE.dependencies, host);

  expect(chosen['@opentelemetry/sdk-trace']).toMatch(new RegExp(`^${sdk}\\.`));
});
