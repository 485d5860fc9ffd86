// `pulsework rehearse` and the rehearsal of `pulsework dev`, as processes on a SQLite store.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import { embedded } from 'pulsework/embedded';
import { startApplication, type Rehearsal } from 'pulsework/operations';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import type { ProcessHost } from '../../../src/tools/cli/host.js';
import { Output } from '../../../src/tools/cli/output.js';
import { showRehearsalProgress } from '../../../src/tools/cli/rehearsal-output.js';
import { NPM } from '../../../src/tools/cli/package-managers.js';
import { DEFAULT_TEMPLATE } from '../../../src/tools/cli/templates/default.js';
import { textOf } from '../../architecture/source-files.js';
import { forkableProgram } from '../../support/process/forkable-program.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';

/** @param code runs before the workflow's only step. */
const configText = (step: string, code = '') => `const { defineWorkflow, sqliteWorkflowStore, z } = pulsework;
  const ship = defineWorkflow({ name: 'ship', version: 1, input: z.unknown(), async run(flow) {
    ${code}; await flow.step('${step}', () => console.log('ran a step')); await flow.signal('paid');
  } });
  export default { workflows: { store: sqliteWorkflowStore({ path: 'workflows.db' }), definitions: [ship] } };`;

/** A project whose runs have finished the step "scan". */
async function createProject(runs: readonly string[]) {
  const cwd = mkdtempSync(join(tmpdir(), 'pulsework-rehearse-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const path = join(cwd, 'workflows.db');
  const program = await forkableProgram('test/support/process/workflow-cli-program.ts');
  if (runs.length > 0) await storeRuns(path, runs);
  writeFileSync(join(cwd, 'package.json'), '{ "type": "module" }');
  const save = (text: string) => writeFileSync(join(cwd, 'pulsework.config.js'), text);
  const start = (args: string[], env = {}) => {
    const child = spawn(process.execPath, [...program, ...args], { cwd, env });
    const output = { stdout: '', stderr: '' };
    for (const name of ['stdout', 'stderr'] as const) {
      child[name].on('data', (chunk: Buffer) => (output[name] += String(chunk)));
    }
    const done = once(child, 'close').then(([code]: unknown[]) => ({ code, ...output }));
    onTestFinished(async () => {
      child.kill();
      await done;
    });
    return { output, done };
  };
  const broker = await startDevBroker();
  onTestFinished(() => broker.close());
  const rehearse = (args: string[] = [], env = {}) =>
    start(['rehearse', '--url', broker.serviceUrl, ...args], env).done;
  return { cwd, path, save, start, rehearse, program, url: broker.serviceUrl };
}

async function storeRuns(path: string, runs: readonly string[]) {
  const ship = defineWorkflow({
    name: 'ship',
    version: 1,
    input: z.unknown(),
    async run(flow) {
      await flow.step('scan', () => 1);
      for (let page = 0; flow.id === 'large' && page < 120; page++) await flow.step('page', () => 'x'.repeat(250_000));
      await flow.signal('paid');
    },
  });
  const config = { workflows: { store: sqliteWorkflowStore({ path }), definitions: [ship] } };
  const { runtime, workflows } = await startApplication(config, embedded());
  for (const id of runs) await workflows!.start(ship, { id, input: {} });
  const waits = async () => (await workflows!.list({ name: 'ship', limit: 100 })).map((run) => run.waits[0]?.name);
  await expect.poll(waits).toEqual(runs.map(() => 'paid'));
  await runtime.drain();
}

it('rehearse exits with 0 or 1, runs no step and leaves the file as it was', async () => {
  const { path, save, rehearse } = await createProject(['a', 'b']);
  const before = readFileSync(path);
  save(configText('scan', 'console.log("noise")'));
  const safe = await rehearse(['--json']);
  save(configText('extract'));
  const unsafe = await rehearse();

  expect(safe.code).toBe(0);
  expect(JSON.parse(safe.stdout)).toMatchObject({ ok: true, checked: { runs: 2 } });
  expect(unsafe.code).toBe(1);
  expect(unsafe.stdout).toMatch(/^error +workflows: 2 runs of "ship" version 1 would block: .*\n +ids: a, b\n +fix: /);
  expect(unsafe.stdout).toMatch(/\nNot checked: the code inside steps and handlers.\nNot checked: .*migrations.\n$/);
  expect(safe.stderr + unsafe.stderr).not.toContain('ran a step');
  expect(readFileSync(path).equals(before)).toBe(true);
});

it('rehearse checks the other runs if one loops, one exits the process and one is too large', async () => {
  const { save, rehearse } = await createProject(['a', 'large', 'b', 'loops', 'c', 'exits']);
  save(configText('extract', 'while (flow.id === "loops"); if (flow.id === "exits") process.exit(0)'));

  const { code, stdout } = await rehearse(['--json'], { NODE_OPTIONS: '--max-old-space-size=100' });

  expect(code).toBe(1);
  expect((JSON.parse(stdout) as Rehearsal).findings.slice(0, 3)).toMatchObject([
    { status: 'error', examples: ['a', 'b', 'c'] },
    { status: 'error', examples: ['loops', 'exits'], message: expect.stringContaining('never ended') },
    { status: 'unchecked', examples: ['large'], message: expect.stringContaining('too large') },
  ]);
});

it('rehearse only warns if the code after the wait exits the process', async () => {
  const { save, rehearse } = await createProject(['a']);
  save(configText('scan').replace("flow.signal('paid');", "flow.signal('paid'); process.exit(0);"));
  expect(await rehearse()).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/^warning +workflows: .* crashed the process .*Checked 1 unfinished run,/ms),
  });
});

it('rehearse offers --accept for a workflow that another application may run', async () => {
  const { save, rehearse } = await createProject(['a']);
  save(configText('scan').replace("name: 'ship'", "name: 'invoice'"));
  const offered = await rehearse();
  expect(offered).toMatchObject({ code: 1, stdout: expect.stringContaining('if this is intended: --accept ship\n') });
  expect(await rehearse(['--accept', 'ship', '--accept', 'other'])).toMatchObject({
    stdout: expect.stringMatching(/^warning +versions: workflow "ship" .*\(accepted\)$/m),
  });
});

it('rehearse --strict fails on a warning, until the name that it prints is accepted', async () => {
  const { save, rehearse } = await createProject(['a']);
  save(configText('scan').replace("flow.signal('paid');", "flow.signal('paid'); process.exit(0);"));

  const { code, stdout } = await rehearse(['--strict']);
  const flags = [...stdout.matchAll(/if this is intended: --accept (\S+)/g)].map(([, name]) => `--accept=${name}`);

  expect(code).toBe(1);
  expect(stdout).toContain('This release has warnings.');
  expect(await rehearse(['--strict', ...flags])).toMatchObject({ code: 0 });
});

it.for([
  { release: 'a harmless release', config: configText('scan'), environment: 'production' },
  {
    release: 'a release with a warning',
    config: configText('scan').replace("flow.signal('paid');", "flow.signal('paid'); process.exit(0);"),
    environment: 'production-reviewed',
  },
  { release: 'a release with an error', config: configText('extract'), environment: undefined },
])("the guide's pipeline sends $release to the environment $environment", async ({ config, environment }, { skip }) => {
  skip(process.platform === 'win32', 'the pipeline runs in bash');
  const { cwd, save, rehearse, program, url } = await createProject(['a']);
  // Every release gets a warning here, because no worker runs.
  save(configText('scan'));
  const [accept] = /--accept \S+/.exec((await rehearse(['--strict'])).stdout)!;
  save(config);
  const script = /run: \|\n(.*?\bfi)\n/s.exec(textOf('docs/guides/production/rehearse.md'))![1]!;
  const npx = `cli=("$@"); npx() { shift; "\${cli[@]}" "$@" ${accept}; }`;
  const env = { PATH: process.env['PATH'], PULSAR_URL: url, GITHUB_OUTPUT: join(cwd, 'output') };
  writeFileSync(env.GITHUB_OUTPUT, '');

  const step = execFile('bash', ['-ec', `${npx}\n${script}`, 'step', process.execPath, ...program], { cwd, env });
  const [code] = (await once(step, 'close')) as [number];

  expect({ code, output: readFileSync(env.GITHUB_OUTPUT, 'utf8') }).toEqual(
    environment === undefined ? { code: 1, output: '' } : { code: 0, output: `environment=${environment}\n` },
  );
});

it('rehearse creates no store, and exits with 2 for an invalid config', async () => {
  const { path, save, rehearse } = await createProject([]);
  save(configText('scan'));
  expect(await rehearse()).toMatchObject({ code: 0, stdout: expect.stringContaining('has no workflow tables') });
  expect(existsSync(path)).toBe(false);
  save('export default { handlers: 1 };');
  expect(await rehearse()).toMatchObject({ code: 2, stderr: expect.stringContaining('"handlers" must be an array') });
});

it('rehearse still replays the runs, and exits with 3, if the broker is unreachable', async () => {
  const { save, start } = await createProject(['a']);
  const stopped = await startDevBroker();
  await stopped.close();
  save(configText('scan').replace('export default {', 'export default { connection: { operationTimeoutMs: 500 },'));
  const { code, stdout } = await start(['rehearse', '--url', stopped.serviceUrl]).done;
  expect(stdout).toMatch(/^unchecked connection: .*Checked 1 unfinished run,/s);
  expect(code).toBe(3);
});

it('dev reports nothing at its first start, when the store has no tables yet', async () => {
  const { save, start } = await createProject([]);
  save(configText('scan'));
  const { output } = start(['dev', '--memory', '--port', '0', '--no-dashboard']);
  await expect.poll(() => output.stdout).toContain('started');
  expect(output.stdout).not.toMatch(/^(unchecked|error|warning) /m);
});

it('dev blocks a run whose code makes a non-deterministic call', async () => {
  const { save, start } = await createProject(['a']);
  save(configText('scan', 'Math.random()'));
  const { output } = start(['dev', '--memory', '--port', '0', '--no-dashboard']);
  await expect.poll(() => output.stdout).toContain('started');
  await start(['workflows', 'signal', 'ship', 'a', 'paid']).done;
  await expect.poll(() => output.stdout + output.stderr).toContain('called Math.random()');
});

it('dev reports a saved change that would block a local run', async () => {
  const { save, start } = await createProject(['a']);
  save(configText('scan'));
  const { output } = start(['dev', '--memory', '--port', '0', '--no-dashboard']);
  await expect.poll(() => output.stdout).toContain('started');
  expect(output.stdout).not.toContain('would block');
  save(configText('extract'));
  await expect.poll(() => output.stdout).toMatch(/1 run of "ship" version 1 would block: .*\n +ids: a\n.*started/s);
});

it('the progress bar fills with the checked runs', () => {
  let shown = '';
  const stderr = Object.assign(new Writable({ write: (chunk) => void (shown += String(chunk)) }), { isTTY: true });
  const out = new Output({ env: {}, stderr } as unknown as ProcessHost);
  showRehearsalProgress(out, { subject: 'workflows', done: 500, total: 2_000 });
  expect(shown).toContain('[#####---------------] 500/2,000 workflows');
});

it('the deploy script of a new project tests and rehearses before the rollout', () => {
  expect(DEFAULT_TEMPLATE.scripts(NPM)['deploy']).toMatch(/^npm test && pulsework rehearse --strict && kubectl apply /);
});
