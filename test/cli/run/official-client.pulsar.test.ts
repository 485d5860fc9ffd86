// A new project under `pulsework run --client official`, on a broker with TLS and tokens.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, expect, onTestFinished, vi } from 'vitest';
import { EXIT } from '../../../src/tools/cli/exit-codes.js';
import { jwt } from '../../support/fakes/token-server.js';
import { TestAuthority } from '../../support/fixtures/test-certificates.js';
import { PACKAGE_UNDER_TEST } from '../../support/package/packed-package.js';
import { test as addonTest } from '../../support/pulsar-client/addon-test.js';
import { ROOT } from '../../support/repository-root.js';
import { ADMIN, BrokerSecurity } from '../../support/servers/real-pulsar/broker-security.js';

const LONG = { timeout: 600_000 };
const SHUTDOWN_COUNT = 10;
const TOKEN_LIFETIME_S = 10;
/** The test broker looks for expired tokens every 6 s, and closes a connection that has no new one by the next look. */
const TOKEN_REFRESH_S = 12;
const ADDON = process.env['PULSEWORK_PULSAR_CLIENT'] ?? join(ROOT, 'node_modules/pulsar-client');

/** A worker with a blocked key, a retry topic, a table and a broadcast. */
const OPERATIONS_CONFIG = `
import { defineHandler, hours, poison, retry, steppedBackoff, success, table, topic } from 'pulsework';

const prices = table(topic('prices'));
const handler = (name, options, handle) =>
  defineHandler({ name, subscription: name, source: topic(name), ...options, handle });
const print = (text) => {
  console.log(text);
  return success();
};

export default {
  status: true,
  handlers: [
    handler('entries', { type: 'key-shared', ordering: 'key', onDeadLetter: 'block-key' }, ({ payload }) =>
      payload === 'bad' ? poison('bad entry') : print('booked ' + payload),
    ),
    handler('hooks', { retryTopic: true, redelivery: { backoff: steppedBackoff([hours(1)]) } }, ({ attempt }) =>
      attempt === 1 ? retry() : print('hook retried'),
    ),
    handler('prices', { type: 'broadcast', tables: [prices] }, ({ key }) => print(key + ' costs ' + prices.get(key))),
  ],
};
`;

const security = await BrokerSecurity.create();
const folder = mkdtempSync(join(tmpdir(), 'pulsework-official-'));
const project = join(folder, 'my-worker');
const bin = join(folder, 'node_modules/pulsework/dist/src/cli/bin.js');

let adminUrl: string | undefined;

afterAll(() => {
  security.remove();
  rmSync(folder, { recursive: true, force: true });
});

/** Installs the package under test above the project, with the checkout's other packages except the addon. */
function installPackages(): void {
  mkdirSync(join(folder, 'node_modules'));
  cpSync(PACKAGE_UNDER_TEST!, join(folder, 'node_modules/pulsework'), { recursive: true });
  for (const name of readdirSync(join(ROOT, 'node_modules'))) {
    if (!name.startsWith('.') && name !== 'pulsar-client' && name !== 'pulsework') {
      symlinkSync(join(ROOT, 'node_modules', name), join(folder, 'node_modules', name));
    }
  }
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
    PULSAR_ADMIN_URL: adminUrl,
    PULSAR_TLS_CA_FILE: writeFile('ca.pem', security.authority.ca),
    PULSAR_TOKEN_FILE: writeFile('token', security.token(ADMIN)),
    ...overrides,
  };
}

/** Replaces a short-lived token every second, until the test ends. @returns the path of its file. */
function startRotatingToken(): string {
  const path = join(folder, 'rotating-token');
  const rotate = (): void => {
    const token = security.token(ADMIN, Math.floor(Date.now() / 1_000) + TOKEN_LIFETIME_S);
    renameSync(writeFile('next-token', token), path);
  };
  rotate();
  const timer = setInterval(rotate, 1_000);
  onTestFinished(() => clearInterval(timer));
  return path;
}

async function pulsework(cwd: string, ...args: string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(process.execPath, [bin, ...args], { cwd, env: environment() });
  return stdout;
}

function startWorker(variables?: Readonly<Record<string, string>>, ...flags: string[]) {
  const args = [bin, 'run', '--client', 'official', '--no-health', ...flags];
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

async function operateSecondWorker(variables: Readonly<Record<string, string>>): Promise<void> {
  const flags = ['--config', writeFile('operations.config.mjs', OPERATIONS_CONFIG)];
  const operate = (...args: string[]): Promise<string> => pulsework(project, ...args, ...flags);
  const worker = startWorker(variables, ...flags);
  await worker.prints('runtime started');

  await operate('publish', 'hooks', '--data', '"ping"');
  await operate('publish', 'prices', '--key', 'tea', '--data', '250');
  await worker.prints('tea costs 250');

  await operate('publish', 'entries', '--key', 'ann', '--data', '"bad"');
  await operate('publish', 'entries', '--key', 'ann', '--data', '"good"');
  await expect.poll(() => operate('status', '--json')).toContain('"ann"');
  const [, messageId] = /key ann is blocked by message (\S+)/.exec(await operate('status'))!;
  await operate('skip', 'entries', messageId!, '--yes');
  await worker.prints('booked good');

  await operate('retries', 'run', 'hooks', '--yes');
  await worker.prints('hook retried');
  expect((await worker.stop()).code).toBe(0);
}

addonTest(
  'a new project runs unchanged over TLS with a rotating token, obeys the commands, and shuts down cleanly',
  LONG,
  async ({ module: _, startBroker }) => {
    const broker = await startBroker({ proxies: 0, settings: security.settings });
    adminUrl = broker.adminUrl;
    installPackages();
    await pulsework(folder, 'init', 'my-worker');

    await expectFailure(EXIT.failed, /npm install pulsar-client/);
    symlinkSync(ADDON, join(folder, 'node_modules/pulsar-client'));

    const stranger = new TestAuthority();
    onTestFinished(() => stranger.remove());
    await expectFailure(EXIT.connection, /certificate verify failed.*set PULSAR_TLS_CA_FILE/, {
      PULSAR_TLS_CA_FILE: writeFile('other-ca.pem', stranger.ca),
    });
    await expectFailure(EXIT.connection, /check the token/, {
      PULSAR_TOKEN_FILE: writeFile('other-token', jwt({ sub: ADMIN }, Buffer.alloc(32))),
    });

    const variables = { PULSAR_TOKEN_FILE: startRotatingToken() };
    const first = startWorker(variables);
    await first.prints('workflows started');
    const firstTokenRejectedMs = Date.now() + (TOKEN_LIFETIME_S + TOKEN_REFRESH_S) * 1_000;
    await operateSecondWorker(variables);
    await expect.poll(() => Date.now()).toBeGreaterThan(firstTokenRejectedMs);

    await pulsework(project, 'pause', 'Billing.charge');
    await pulsework(project, 'publish', 'orders', '--data', '{"id":"A-1","cents":4200,"currency":"USD"}');
    expect(await pulsework(project, 'status')).toMatch(/Billing\.charge.*paused/);
    await pulsework(project, 'resume', 'Billing.charge');
    await first.prints('shipped A-1');
    const { code, output } = await first.stop();
    expect(output).toContain('"transport":"pulsar"');
    expect(output).toMatch(/pause ended.*charged A-1/s);
    expect(output).not.toMatch(/is not ordered|same cluster|Send timeout/);

    const codes = [code];
    while (codes.length < SHUTDOWN_COUNT) {
      const worker = startWorker();
      await worker.prints('workflows started');
      codes.push((await worker.stop()).code);
    }
    expect(codes).toEqual(Array.from({ length: SHUTDOWN_COUNT }, () => 0));
  },
);
