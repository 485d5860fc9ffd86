// Runs the packed package on Deno and Bun, and the API guide's samples in Next.js.
import { deepEqual, equal, match } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { createInterface } from 'node:readline';
import { systemClock } from 'pulsework';
import { EmbeddedBroker } from 'pulsework/embedded';
import { serveBroker } from '../../../src/pulsar/server/broker-server.js';
import { documentSamples } from '../../architecture/markdown.js';
import { env, run } from '../../consumer/consumer-lab.js';
import { PostgresServer } from '../../support/servers/postgres/postgres-server.js';

const NEXT = 'node_modules/next/dist/bin/next';
const GUIDE_SAMPLES = ['contracts', 'cancel-order', 'connection'].map(
  (name) => `docs/guides/workflows/workflow-client/${name}.ts`,
);

type Check = (project: string, serviceUrl: string) => Promise<void>;

export const RUNTIME_CHECKS: Readonly<Record<string, Check>> = { Deno: checkDeno, Bun: checkBun, 'Next.js': checkNext };

/** Gives the check a broker of its own. @returns its failure */
export async function runCheck(check: Check, project: string): Promise<string | undefined> {
  const broker = new EmbeddedBroker({ clock: systemClock });
  const server = await serveBroker(broker);
  const problem = await check(project, server.serviceUrl).then(() => undefined, String);
  await server.close();
  await broker.close();
  return problem;
}

/** Without install scripts, the binary stays in the package for this platform. */
function binaryOf(project: string, scope: string, path: string): string {
  const folder = join(project, 'node_modules', scope);
  return join(folder, readdirSync(folder)[0]!, path);
}

async function checkDeno(project: string, serviceUrl: string): Promise<void> {
  const rights = ['--allow-net', '--allow-env', '--allow-read', '--allow-sys'];
  const output = await run(project, binaryOf(project, '@deno', 'deno'), 'run', ...rights, 'service.mjs', serviceUrl);
  equal(output, 'charged in attempt 2\npacked by ann');
}

async function checkBun(project: string, serviceUrl: string): Promise<void> {
  const output = await run(project, binaryOf(project, '@oven', 'bin/bun'), 'service.mjs', serviceUrl);
  match(output, /^charged in attempt 2\nNOT_SUPPORTED: workflows need the promise hooks/);
}

async function checkNext(project: string, serviceUrl: string): Promise<void> {
  for (const { name, text } of documentSamples()) {
    if (GUIDE_SAMPLES.includes(name)) writeFileSync(join(project, basename(name)), text.replaceAll(".js'", "'"));
  }
  // The build knows neither the broker nor the database.
  await run(project, process.execPath, NEXT, 'build');
  const postgres = await PostgresServer.start();
  const server = spawn(process.execPath, [NEXT, 'start', '--hostname', '127.0.0.1', '--port', '0'], {
    cwd: project,
    env: { ...env, ...postgresVariables(postgres.url), PULSAR_URL: serviceUrl },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const closed = once(server, 'close');
  try {
    const origin = await readOrigin(server.stdout);
    const cancel = async () => (await fetch(`${origin}/cancel`, { method: 'POST', body: 'A-1' })).status;
    const beforeStart = await cancel();
    const page = /<main>(.*)<\/main>/.exec(await (await fetch(origin)).text())?.[1];
    deepEqual([beforeStart, page, await cancel()], [404, 'WORKFLOW_NOT_FOUND', 202]);
  } finally {
    server.kill('SIGKILL');
    await closed;
    await postgres.stop();
  }
}

function postgresVariables(url: string): NodeJS.ProcessEnv {
  const { hostname, port, username, password, pathname } = new URL(url);
  return { PGHOST: hostname, PGPORT: port, PGUSER: username, PGPASSWORD: password, PGDATABASE: pathname.slice(1) };
}

async function readOrigin(input: NodeJS.ReadableStream): Promise<string> {
  for await (const line of createInterface({ input })) {
    const origin = /http:\/\/127\.0\.0\.1:\d+/.exec(line)?.[0];
    if (origin !== undefined) return origin;
  }
  throw new Error('Next.js exited before it listened');
}
