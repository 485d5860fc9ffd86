// How the program adapts to its folder and its machine.
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { defineHandler, success } from 'pulsework';
import { expect, it, onTestFinished, vi } from 'vitest';
import { closedAfterTest } from '../support/closed-after-test.js';
import { runCli, startCli } from '../support/fixtures/run-cli.js';
import { bundledProgram } from '../support/process/bundled-program.js';
import { startDevBroker } from '../support/servers/dev-broker.js';

const LONG = { timeout: 120_000 };

it('.env supplies only the variables that are not set', LONG, async () => {
  const { serviceUrl } = closedAfterTest(await startDevBroker());
  const cwd = mkdtempSync(join(tmpdir(), 'pulsework-env-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  writeFileSync(join(cwd, '.env'), `PULSAR_URL="${serviceUrl}"\nPULSEWORK_NAMESPACE=public/file\n`);
  const args = [...(await bundledProgram('src/tools/cli/bin.ts')), 'publish', 'orders', '-d', '1'];

  const { stdout } = await promisify(execFile)(process.execPath, args, {
    cwd,
    env: { PULSEWORK_NAMESPACE: 'public/shell' },
  });

  expect(stdout).toBe('Published 1 message to persistent://public/shell/orders\n');
});

it(
  '`pulsework run` uses a free health port if 8081 is taken, but fails if --health-port 8081 was given',
  LONG,
  async ({ skip }) => {
    const holder = createServer().listen(8081, '127.0.0.1');
    onTestFinished(() => void holder.close());
    await once(holder, 'listening').catch(() => skip('another program has port 8081 and could release it at any time'));
    const setup = {
      env: { PULSAR_URL: closedAfterTest(await startDevBroker()).serviceUrl, PULSEWORK_LOG_LEVEL: 'warn' },
      config: {
        handlers: [defineHandler({ name: 'h', source: 'orders', subscription: 's', handle: () => success() })],
      },
    };
    const worker = startCli(['run'], setup);
    const warning = () => /health port is unavailable.*"port":(\d+)/.exec(worker.output.stdout + worker.output.stderr);
    const [, port] = await vi.waitUntil(warning, 60_000);

    await expect.poll(async () => (await fetch(`http://127.0.0.1:${port}/readyz`)).status, LONG).toBe(200);
    worker.signal('SIGTERM');
    expect((await worker.done).code).toBe(0);
    const explicit = await runCli(['run', '--health-port', '8081'], setup);
    expect(explicit.code).not.toBe(0);
    expect(explicit.stderr).toContain('8081');
  },
);

it.each([
  { kind: 'parameter', member: 'constructor(@inject url: string) {}' },
  { kind: 'property', member: '@inject url!: string;' },
])("the error about a workspace package's $kind decorator names a remedy that works", LONG, async ({ member }) => {
  const root = mkdtempSync(join(tmpdir(), 'pulsework-workspace-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const cwd = join(root, 'worker');
  for (const name of ['worker', 'services']) mkdirSync(join(root, name));
  writeFileSync(join(root, 'package.json'), '{ "type": "module" }');
  const bank = `const inject = (target: object) => void target.constructor.name; export class Bank { ${member} }`;
  writeFileSync(join(root, 'services/bank.ts'), bank);
  writeFileSync(join(cwd, 'pulsework.config.ts'), "import '../services/bank.js'; throw new Error('bank is loaded');");
  const args = [...(await bundledProgram('src/tools/cli/bin.ts')), 'explain'];
  const errorWith = (include: readonly string[]): Promise<unknown> => {
    const compilerOptions = { experimentalDecorators: true };
    writeFileSync(join(cwd, 'tsconfig.json'), JSON.stringify({ compilerOptions, include }));
    return promisify(execFile)(process.execPath, args, { cwd }).catch(String);
  };

  const error = await errorWith(['.']);
  expect(error).toContain('bank.ts');
  expect(error).toMatch(/tsconfig\.json.*add its folder to "include"/s);
  expect(await errorWith(['.', '../services'])).toMatch(/bank is loaded(?!.*"include")/s);
});
