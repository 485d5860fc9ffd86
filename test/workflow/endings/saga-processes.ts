// Real workers and operators of a saga on Pulsar and PostgreSQL, and the HTTP server of its provider.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import pg from 'pg';
import { Runtime } from 'pulsework';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { wire } from 'pulsework/wire';
import { WorkflowClient, workflowContract } from 'pulsework/workflow';
import { expect, onTestFinished } from 'vitest';
import { z } from 'zod';
import { bundledProgram } from '../../support/process/bundled-program.js';

export const order = workflowContract({ name: 'order', version: 1, input: z.null() });
export const idsOf = (prefix: string, length: number) => Array.from({ length }, (_, index) => `${prefix}-${index}`);

export type Place = Readonly<
  Record<'PULSAR_URL' | 'POSTGRES_URL' | 'SCHEMA' | 'PULSEWORK_NAMESPACE' | 'PROVIDER_URL', string>
>;

export interface ProviderRequest {
  readonly action: string;
  readonly orderId: string;
  readonly key: string;
  readonly pid: number;
}

/** @param serve returns the status of the response. @returns the server's URL */
export async function serveProvider(serve: (request: ProviderRequest) => Promise<number>): Promise<string> {
  const server = createServer((request, response) => {
    json(request)
      .then((body) => serve(body as ProviderRequest))
      .then(
        (status) => response.writeHead(status).end(),
        () => response.destroy(),
      );
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

export async function startWorker(file: string, variables: Place & { RELEASE_URL?: string }): Promise<ChildProcess> {
  const program = await bundledProgram(`test/support/process/${file}`);
  const env = { ...variables, PULSEWORK_LOG_LEVEL: 'silent' };
  const worker = spawn(process.execPath, program, { env, stdio: ['ignore', 'pipe', 'inherit'] });
  onTestFinished(() => void worker.kill('SIGKILL'));
  const [line] = (await Promise.race([once(worker.stdout, 'data'), once(worker, 'exit')])) as unknown[];
  expect(String(line)).toBe('started\n');
  return worker;
}

/** Each operator has connections of its own, so only the database orders their commands. */
export async function connectOperator(place: Place): Promise<WorkflowClient> {
  const pool = new pg.Pool({ connectionString: place.POSTGRES_URL });
  const transport = wire({ serviceUrl: place.PULSAR_URL });
  const runtime = await Runtime.start({ transport, namespace: place.PULSEWORK_NAMESPACE, handlers: [] });
  onTestFinished(() => runtime.drain().then(() => pool.end()));
  const store = postgresWorkflowStore({ pool, schema: place.SCHEMA });
  return WorkflowClient.connect({ runtime, store, contracts: [order] });
}
