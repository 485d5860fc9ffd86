// The thread pool of the guide to scaling, from source under `dev` and the test kit, and compiled under `run`.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { transform } from 'esbuild';
import { expect, it, onTestFinished } from 'vitest';
import { documentSamples } from '../../architecture/markdown.js';
import { INSTALLED_PROGRAM, PACKAGE_UNDER_TEST } from '../../support/package/packed-package.js';
import { ROOT } from '../../support/repository-root.js';

const CLI = INSTALLED_PROGRAM ?? '';
const GUIDE_SAMPLE = /\/scaling\/(render|invoices)\.ts$/;
const CONFIG_WITH_STEP = `import { minutes } from 'pulsework';
  import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
  import { z } from 'zod';
  import config, { threads } from './invoices.js';
  const invoice = defineWorkflow({ name: 'invoice', version: 1, input: z.string(), stepTimeoutMs: minutes(5),
    run: (flow, id) => flow.step('render', ({ signal }) => threads.run(id, { signal })) });
  export default { ...config, workflows: { store: memoryWorkflowStore(), definitions: [invoice] } };`;
const KIT_PROGRAM = `import { testRuntime } from 'pulsework/testing';
  import config from './with-step.js';
  await using kit = await testRuntime(config);
  const run = await kit.workflows.start('invoice', { id: 'A-1', input: 'A-1' });
  await kit.clock.advanceUntil(async () => (await run.describe())?.status === 'completed', { stepMs: 1 });
  console.log(await run.result());`;
const CONFIG_WITH_TRAFFIC = `import { defineWorkflow } from 'pulsework/workflow';
  import { z } from 'zod';
  import config from './with-step.js';
  const traffic = defineWorkflow({ name: 'traffic', version: 1, input: z.null(), async run(flow) {
    await flow.publish('previews', 'preview');
    flow.log.info(await flow.child('invoice', 'A-1'));
  } });
  const definitions = [...config.workflows.definitions, traffic];
  const schedules = [{ id: 'traffic', workflow: traffic, everyMs: 1000, input: null }];
  const namespace = process.env.PULSEWORK_NAMESPACE;
  export default { ...config, namespace, workflows: { ...config.workflows, definitions, schedules } };`;

async function createProject(extension: 'ts' | 'js'): Promise<string> {
  const root = mkdtempSync(join(tmpdir(), 'pulsework-threads-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  mkdirSync(join(root, 'node_modules'));
  symlinkSync(PACKAGE_UNDER_TEST ?? ROOT, join(root, 'node_modules/pulsework'), 'junction');
  for (const name of ['piscina', 'zod', ...(extension === 'ts' ? ['tsx'] : [])]) {
    symlinkSync(join(ROOT, 'node_modules', name), join(root, 'node_modules', name), 'junction');
  }
  writeFileSync(join(root, 'package.json'), '{ "type": "module" }');
  writeFileSync(join(root, `pulsework.config.${extension}`), CONFIG_WITH_TRAFFIC);
  writeFileSync(join(root, `with-step.${extension}`), CONFIG_WITH_STEP);
  for (const { name, text } of documentSamples().filter((sample) => GUIDE_SAMPLE.test(sample.name))) {
    const code = extension === 'ts' ? text : (await transform(text, { loader: 'ts' })).code;
    writeFileSync(join(root, `${basename(name, '.ts')}.${extension}`), code);
  }
  return root;
}

function startNode(cwd: string, args: readonly string[], env: Record<string, string> = {}) {
  const child = spawn(process.execPath, args, { cwd, env });
  const exitCode = once(child, 'close').then(([code]) => code as number | null);
  const stop = () => (child.kill('SIGTERM'), exitCode);
  onTestFinished(async () => {
    await stop();
  });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += String(chunk)));
  return { exitCode, stop, output: () => output };
}

it('a handler and a step use the pool under dev and run', async () => {
  const dev = startNode(await createProject('ts'), [CLI, 'dev', '--memory', '--no-dashboard', '--port', '0']);
  await expect.poll(dev.output).toContain('preview.pdf');
  await expect.poll(dev.output).toContain('A-1.pdf');

  const env = { PULSAR_URL: /broker at (\S+),/.exec(dev.output())![1]!, PULSEWORK_NAMESPACE: 'public/compiled' };
  const worker = startNode(await createProject('js'), [CLI, 'run'], env);

  await expect.poll(worker.output).toContain('preview.pdf');
  await expect.poll(worker.output).toContain('A-1.pdf');
  expect(await worker.stop()).toBe(0);
});

it('the test kit waits for the pool', async () => {
  const project = await createProject('ts');
  writeFileSync(join(project, 'invoices-test.ts'), KIT_PROGRAM);

  const test = startNode(project, ['--import', 'tsx', 'invoices-test.ts']);

  expect({ exitCode: await test.exitCode, output: test.output() }).toEqual({ exitCode: 0, output: 'A-1.pdf\n' });
});
