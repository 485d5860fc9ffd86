// The process that runs the chain of empty steps for Restate. Its argument is the folder with the SDK.
import { createServer } from 'node:http2';
import { createRequire } from 'node:module';
import type { AddressInfo } from 'node:net';
import { resolve } from 'node:path';

interface Sdk {
  workflow(definition: object): unknown;
  createEndpointHandler(options: { services: unknown[] }): () => void;
}

async function run(
  context: { run(name: string, step: () => Promise<number>): Promise<number> },
  steps: number,
): Promise<number> {
  let sum = 0;
  for (let n = 0; n < steps; n++) sum += await context.run('one', async () => 1);
  return sum;
}

process.on('disconnect', () => process.exit());
const sdk = createRequire(resolve(process.argv[2] ?? '', 'package.json'))('@restatedev/restate-sdk') as Sdk;
const server = createServer(
  sdk.createEndpointHandler({ services: [sdk.workflow({ name: 'chain', handlers: { run } })] }),
);
server.listen(0, '127.0.0.1', () => process.send?.((server.address() as AddressInfo).port));
