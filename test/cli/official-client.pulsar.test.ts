// A new project under `pulsework run --client official`, on a broker with TLS and tokens.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, expect, onTestFinished, vi } from 'vitest';
import { EXIT } from '../../src/cli/exit-codes.js';
import { jwt } from '../support/fakes/token-server.js';
import { TestAuthority } from '../support/fixtures/test-certificates.js';
import { PACKAGE_UNDER_TEST } from '../support/package/packed-package.js';
import { test as addonTest } from '../support/pulsar-client/addon-test.js';
import { ROOT } from '../support/repository-root.js';
import { ADMIN, BrokerSecurity } from '../support/servers/real-pulsar/broker-security.js';

const LONG = { timeout: 600_000 };
const SHUTDOWN_COUNT = 10;
const ADDON = process.env['PULSEWORK_PULSAR_CLIENT'] ?? join(ROOT, 'node_modules/pulsar-client');

const security = await BrokerSecurity.create();
const folder = mkdtempSync(join(tmpdir(), 'pulsework-official-'));
const project = join(folder, 'my-worker');
const bin = join(folder, 'node_modules/pulsework/dist/src/cli/bin.js');

afterAll(() => {
  security.remove();
  rmSync(folder, { recursive: true, force: true });
});

/** Installs the package under test above the project, with the checkout's other packages except the addon. */
function installPackages(): void {
  mkdirSync(join(folder, 'node_modules'));
  cpSync(PACKAGE_UNDER_TEST!, join(folder, 'node_modules/pulsework'), { recursive: true });
  for (const name of readdirSync(join(ROOT, 'node_modules')))
    if (!name.startsWith('.') && name !== 'pulsar-client' && name !== 'pulsework')
      symlinkSync(join(ROOT, 'node_modules', name), join(folder, 'node_modules', name));
}

function writeFile(name: string, text: string): string {
  writeFileSync(join(folder, name), text);
  return join(folder, name);
}

function environment(overrides: Readonly<Record<string, string>> = {}): NodeJS.ProcessEnv {
  const { PATH, LD_PRELOAD } = process.env;
  return {
    PATH,
    LD_PRELOAD,
    PULSAR_URL: security.tlsUrl,
    PULSAR_TLS_CA_FILE: writeFile('ca.pem', security.authority.ca),
    PULSAR_TOKEN_FILE: writeFile('token', security.token(ADMIN)),
    ...overrides,
  };
}

async function pulsework(cwd: string, ...args: string[]): Promise<void> {
  await promisify(execFile)(process.execPath, [bin, ...args], { cwd, env: environment() });
}

function startWorker(variables?: Readonly<Record<string, string>>) {
  const args = [bin, 'run', '--client', 'official', '--no-health'];
  const child = spawn(process.execPath, args, { cwd: project, env: environment(variables) });
  onTestFinished(() => void child.kill('SIGKILL'));
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += String(chunk)));
  const ended = once(child, 'close').then(([code, signal]: unknown[]) => ({ code: code ?? signal, output }));
  return {
    ended,
    stop: () => (child.kill('SIGTERM'), ended),
    async prints(text: string): Promise<void> {
      await vi.waitUntil(() => output.includes(text) || child.exitCode !== null, 180_000);
      expect(output).toContain(text);
    },
  };
}

async function expectFailure(
  exitCode: number,
  error: RegExp,
  variables?: Readonly<Record<string, string>>,
): Promise<void> {
  const { code, output } = await startWorker(variables).ended;
  expect(output.slice(output.search(/^error: /m))).toMatch(error);
  expect(code).toBe(exitCode);
}

addonTest(
  'a new project ships an order over TLS with a token, and shuts down cleanly',
  LONG,
  async ({ module: _, startBroker }) => {
    await startBroker({ proxies: 0, settings: security.settings });
    installPackages();
    await pulsework(folder, 'init', 'my-worker');

    await expectFailure(EXIT.failed, /npm install pulsar-client/);
    symlinkSync(ADDON, join(folder, 'node_modules/pulsar-client'));

    await expectFailure(EXIT.usage, /change "status: true" to "status: false"/);
    const config = join(project, 'pulsework.config.ts');
    writeFileSync(config, readFileSync(config, 'utf8').replace('status: true', 'status: false'));

    const stranger = new TestAuthority();
    onTestFinished(() => stranger.remove());
    await expectFailure(EXIT.connection, /certificate verify failed.*set PULSAR_TLS_CA_FILE/, {
      PULSAR_TLS_CA_FILE: writeFile('other-ca.pem', stranger.ca),
    });
    await expectFailure(EXIT.connection, /check the token/, {
      PULSAR_TOKEN_FILE: writeFile('other-token', jwt({ sub: ADMIN }, Buffer.alloc(32))),
    });

    const first = startWorker();
    await first.prints('workflows started');
    await pulsework(project, 'publish', 'orders', '--data', '{"id":"A-1","cents":4200,"currency":"USD"}');
    await first.prints('shipped A-1');
    const { code, output } = await first.stop();
    expect(output).toContain('"transport":"pulsar"');
    expect(output).not.toContain('is not ordered');

    const codes = [code];
    while (codes.length < SHUTDOWN_COUNT) {
      const worker = startWorker();
      await worker.prints('workflows started');
      codes.push((await worker.stop()).code);
    }
    expect(codes).toEqual(Array.from({ length: SHUTDOWN_COUNT }, () => 0));
  },
);
