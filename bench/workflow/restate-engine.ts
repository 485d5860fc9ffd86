// The chain of steps on Restate, with default options, on loopback and without telemetry. Restate is not a dependency:
// PULSEWORK_BENCH_RESTATE names a folder in which its server and SDK are installed.
import { fork, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { request } from 'node:http';
import { createServer, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { requiredVariable } from '../wire/wire-broker.js';
import type { Engine } from './chain.js';

const FOLDER_VARIABLE = 'PULSEWORK_BENCH_RESTATE';
const HOST = '127.0.0.1';
const START_TIMEOUT_MS = 60_000;

export function restateProblem(): string | undefined {
  return process.env[FOLDER_VARIABLE] === undefined
    ? `set ${FOLDER_VARIABLE} to a folder with @restatedev/restate-server and @restatedev/restate-sdk`
    : undefined;
}

/** Starts a server and a service, which end with this process. */
export async function startRestateClient(): Promise<Engine> {
  const folder = requiredVariable(FOLDER_VARIABLE);
  const data = mkdtempSync(join(tmpdir(), 'restate-'));
  const [node, ingress, admin] = await Promise.all([freePort(), freePort(), freePort()]);
  const binary = join(
    folder,
    `node_modules/@restatedev/restate-server-${process.platform}-${process.arch}/bin/restate-server`,
  );
  const env = {
    ...process.env,
    RESTATE_DISABLE_TELEMETRY: 'true',
    DO_NOT_TRACK: '1',
    RESTATE_LOGGING: 'ERROR',
    RESTATE_BIND_PORT: `${node}`,
    RESTATE_INGRESS__BIND_PORT: `${ingress}`,
    RESTATE_ADMIN__BIND_PORT: `${admin}`,
  };
  const server = spawn(binary, ['--bind-ip', HOST, '--advertised-host', HOST, '--base-dir', data], {
    env,
    stdio: 'ignore',
  });
  process.on('SIGTERM', () => process.exit(1));
  process.on('exit', () => {
    server.kill('SIGKILL');
    rmSync(data, { recursive: true, force: true, maxRetries: 5 });
  });
  const service = fork(new URL('restate-service.js', import.meta.url), [folder], { env });
  for (const child of [server, service]) child.on('exit', () => process.exit(1));
  const [port] = (await once(service, 'message')) as [number];
  const engine: Engine = async (chain) => {
    const path = `/chain/${randomUUID()}`;
    if (chain.shape !== 'signal') return call(ingress, `${path}/run`, chain);
    await call(ingress, `${path}/run/send`, chain);
    await call(ingress, `${path}/signal`, true);
    return call(ingress, `/restate/workflow${path}/attach`);
  };
  for (const endMs = performance.now() + START_TIMEOUT_MS; performance.now() < endMs;) {
    await sleep(500);
    const result = await call(admin, '/deployments', { uri: `http://${HOST}:${port}` })
      .then(() => engine({ steps: 1, stepMs: 0 }))
      .catch(() => undefined);
    if (result === 1) return engine;
  }
  throw new Error('Restate did not start');
}

/** `fetch` would cost the client more CPU time. */
function call(port: number, path: string, body?: unknown): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const options = {
      host: HOST,
      port,
      path,
      method: body === undefined ? 'GET' : 'POST',
      headers: { 'content-type': 'application/json' },
    };
    request(options, (response) => resolve(json(response)))
      .on('error', reject)
      .end(JSON.stringify(body));
  });
}

async function freePort(): Promise<number> {
  const server = createServer().listen(0, HOST);
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  await once(server.close(), 'close');
  return port;
}
