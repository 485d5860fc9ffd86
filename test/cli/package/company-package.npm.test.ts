// Packs example 19 with Pulsework as a peer, and runs a service that installs it.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { env, run } from '../../consumer/consumer-lab.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { INSTALLED_PROGRAM, PACKAGE_UNDER_TEST } from '../../support/package/packed-package.js';
import { ROOT } from '../../support/repository-root.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';

const folder = mkdtempSync(join(tmpdir(), 'pulsework-company-'));
const platform = join(folder, 'platform');
const service = join(folder, 'service');
const TSC = join(ROOT, 'node_modules/typescript/bin/tsc');

const GUARDED = ['batch', 'configured', 'inherited', 'overridden', 'refund', 'wrapped'];
/** For a refund with a tenant, a refund without one, and a view without one. */
const EXPECTED_RUNS = [...GUARDED.map((name) => `ran ${name} for acme`), 'ran view for undefined'].toSorted();
const runsIn = (output: string) => (output.match(/^ran .*$/gm) ?? []).toSorted();

beforeAll(async () => {
  // The peers are above both projects, so the tarball works only if it leaves them to its user.
  mkdirSync(join(folder, 'node_modules'));
  symlinkSync(PACKAGE_UNDER_TEST!, join(folder, 'node_modules/pulsework'), 'junction');
  for (const name of ['@types', 'inversify', 'reflect-metadata', 'zod']) {
    symlinkSync(join(ROOT, 'node_modules', name), join(folder, 'node_modules', name), 'junction');
  }
  cpSync(join(ROOT, 'examples/19-plugin-packages'), platform, { recursive: true });
  cpSync(join(ROOT, 'test/consumer/projects/company-service'), service, { recursive: true });

  await run(platform, process.execPath, TSC, '-p', 'tsconfig.build.json');
  const tarball = join(platform, await run(platform, 'npm', 'pack', '--silent'));
  await run(service, 'npm', 'install', '--offline', '--legacy-peer-deps', '--no-audit', tarball);
  await run(service, process.execPath, TSC, '--outDir', 'experimental', '--experimentalDecorators');
  await run(service, process.execPath, TSC, '--outDir', 'standard');
});

afterAll(() => rmSync(folder, { recursive: true, force: true }));

it('the package installs no copy of its peers', () => {
  expect(readdirSync(join(service, 'node_modules')).filter((name) => !name.startsWith('.'))).toEqual(['@acme']);
});

it.each(['experimental', 'standard'])('the package works in the test kit with %s decorators', async (kind) => {
  const output = await run(service, process.execPath, `${kind}/in-test-kit.js`);

  expect(runsIn(output)).toEqual(EXPECTED_RUNS);
  expect(output).toContain('reviewed 300000 bytes for acme on attempt 2');
});

it('the guard and the injected tenant work under `pulsework run`, in a redrive and in a replay', async () => {
  const broker = await startDevBroker();
  onTestFinished(() => broker.close());
  const target = ['--config', 'experimental/pulsework.config.js', '--url', broker.serviceUrl];
  const pulsework = (...args: string[]) => run(service, process.execPath, INSTALLED_PROGRAM!, ...args, ...target);
  const publish = async (type: string, ...args: string[]) => {
    const result = await runCli([
      'publish',
      'commands',
      '--data',
      JSON.stringify({ type }),
      ...args,
      ...target.slice(2),
    ]);
    expect(result.code).toBe(0);
  };
  const worker = spawn(process.execPath, [INSTALLED_PROGRAM!, 'run', '--no-health', ...target], { cwd: service, env });
  const closed = once(worker, 'close');
  onTestFinished(async () => {
    worker.kill('SIGKILL');
    await closed;
  });
  let output = '';
  for (const stream of [worker.stdout, worker.stderr]) stream.on('data', (chunk: Buffer) => (output += String(chunk)));
  await expect.poll(() => output.match(/handler started/g)).toHaveLength(GUARDED.length);

  await publish('refund', '--property', 'tenant=acme');
  await publish('refund');
  await publish('view');
  // Every guarded method rejects the second message, and all but the route reject the third.
  const rejections = 2 * GUARDED.length - 1;
  await expect.poll(() => output.match(/^.*the message has no tenant.*$/gm)).toHaveLength(rejections);
  await expect.poll(() => runsIn(output)).toEqual(EXPECTED_RUNS);
  worker.kill('SIGTERM');
  expect((await closed)[0]).toBe(0);

  // Both commands exit with an error, because the guard rejects messages again.
  const failureOf = (error: Error) => error.message;
  const redriven = await pulsework('dead-letters', 'redrive', '--yes', '--json').catch(failureOf);
  expect(redriven).toContain(`"completed":0,"failed":${rejections},`);
  expect(redriven.match(/dead-lettered: the message has no tenant/g)).toHaveLength(rejections);
  expect(runsIn(redriven)).toEqual([]);

  // A replay leaves out a message that has a dead letter.
  await pulsework('dead-letters', 'purge', '--all', '--yes');
  const replayed = await pulsework('replay', '--handler', 'Desk@commands', '--since', '1h', '--yes', '--json').catch(
    failureOf,
  );
  expect(replayed).toContain('"completed":2,"suppressed":0,"failed":1,');
  expect(runsIn(replayed)).toEqual(['ran refund for acme', 'ran view for undefined']);
});
