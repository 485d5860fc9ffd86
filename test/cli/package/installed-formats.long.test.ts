// The package loads Avro and Protobuf by itself. Each case has its own process, in which nothing has imported a codec.
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { create } from '@bufbuild/protobuf';
import { SourceContextSchema } from '@bufbuild/protobuf/wkt';
import { Runtime, topic } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { protobufNativeCodec } from 'pulsework/protobuf';
import { wire } from 'pulsework/wire';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { z } from 'zod';
import { INSTALLED_PROGRAM, PACKAGE_UNDER_TEST } from '../../support/package/packed-package.js';
import { startDevBroker, type DevBroker } from '../../support/servers/dev-broker.js';

const FILE = { fileName: 'orders.csv' };
let broker: DevBroker;

beforeAll(async () => {
  broker = await startDevBroker();
  const runtime = await Runtime.start({ transport: wire({ serviceUrl: broker.serviceUrl }), handlers: [] });
  const avro = topic('avro', { codec: avroCodec(z.object({ fileName: z.string() }), { name: 'File' }) });
  const protobuf = topic('protobuf', { codec: protobufNativeCodec(SourceContextSchema) });
  await runtime.publisher(avro).publish(FILE);
  await runtime.publisher(protobuf).publish(create(SourceContextSchema, FILE));
  await runtime.close();
});

afterAll(() => broker.close());

async function printedBy(...args: string[]): Promise<unknown> {
  const options = { cwd: PACKAGE_UNDER_TEST!, env: { PULSAR_URL: broker.serviceUrl } };
  return JSON.parse((await promisify(execFile)(process.execPath, args, options)).stdout);
}

describe.each(['avro', 'protobuf'])('a topic with a schema in %s', (name) => {
  it('is decoded by the installed command', async () => {
    const printed = await printedBy(INSTALLED_PROGRAM!, 'tail', name, '--from', 'earliest', '--limit', '1', '--json');

    expect(printed).toMatchObject({ payload: FILE });
  });

  it.each([
    ['ES module', 'await import', 'dist/src'],
    ['CommonJS', 'require', 'dist/cjs/src'],
  ])('is decoded by tailTopic in the %s build', async (_, load, folder) => {
    const program = `(async () => {
      const { tailTopic } = ${load}('./${folder}/operations.js');
      const transport = (${load}('./${folder}/wire.js')).wire({ serviceUrl: process.env.PULSAR_URL });
      for await (const message of tailTopic({ transport, topic: '${name}', from: 'earliest', follow: false }))
        console.log(JSON.stringify(message));
      await transport.close();
    })()`;

    expect(await printedBy('--eval', program)).toMatchObject({ payload: FILE });
  });
});
