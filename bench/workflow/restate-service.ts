// The process that runs the chain of steps for Restate. Its argument is the folder with the SDK.
import { createServer } from 'node:http2';
import { createRequire } from 'node:module';
import type { AddressInfo } from 'node:net';
import { resolve } from 'node:path';
import { countOf, step, type Chain } from './chain.js';

interface Sdk {
  workflow(definition: object): unknown;
  createEndpointHandler(options: { services: unknown[] }): () => void;
}

interface Context {
  readonly key: string;
  run<T>(name: string, work: () => Promise<T>): Promise<T>;
  promise(name: string): PromiseLike<boolean> & { resolve(value: boolean): Promise<void> };
  workflowClient(workflow: { name: string }, key: string): { run(chain: Chain): Promise<number> };
}

async function run(context: Context, chain: Chain): Promise<number> {
  const { steps, stepMs, shape } = chain;
  if (shape === 'child') {
    return context.workflowClient({ name: 'chain' }, `${context.key}-child`).run({ steps, stepMs });
  }
  if (shape === 'signal') await context.promise('go');
  let sum = 0;
  for (let n = 0; n < steps; n++) sum += countOf(await context.run('one', () => step(chain)));
  return sum;
}

async function signal(context: Context, value: boolean): Promise<boolean> {
  await context.promise('go').resolve(value);
  return value;
}

process.on('disconnect', () => process.exit());
const sdk = createRequire(resolve(process.argv[2] ?? '', 'package.json'))('@restatedev/restate-sdk') as Sdk;
const server = createServer(
  sdk.createEndpointHandler({ services: [sdk.workflow({ name: 'chain', handlers: { run, signal } })] }),
);
server.listen(0, '127.0.0.1', () => process.send?.((server.address() as AddressInfo).port));
