// A dead letter is stored even if its `pulsework-schema` property holds a schema that no broker accepts.
import { Runtime, consoleLogger, defineHandler, poison, success, topic } from 'pulsework';
import { wire } from 'pulsework/wire';
import { expect, onTestFinished } from 'vitest';
import { test } from '../../support/servers/real-pulsar/integration-test.js';
import { ODD_SCHEMAS } from './odd-properties.js';

test('an odd schema property does not block its key', async ({ pulsar }) => {
  const source = topic<string>(pulsar.newTopic());
  const transport = wire({ serviceUrl: pulsar.serviceUrl, requestTimeoutMs: 8_000, operationTimeoutMs: 8_000 });
  const blocked = new Set<unknown>();
  const handler = defineHandler({
    name: 'h',
    source,
    subscription: 's',
    type: 'key-shared',
    ordering: 'key',
    concurrency: ODD_SCHEMAS.length,
    handle: ({ key, payload }) => {
      if (payload === 'odd') return poison('odd');
      blocked.delete(key);
      return success();
    },
  });
  const runtime = await Runtime.start({ transport, logger: consoleLogger({ level: 'silent' }), handlers: [handler] });
  onTestFinished(async () => {
    await runtime.close();
  });
  const publisher = await transport.publisher(source.name, {});
  for (const schema of ODD_SCHEMAS) {
    const key = schema.slice(0, 80);
    blocked.add(key);
    const odd = { key, payload: Buffer.from('"odd"'), properties: { 'pulsework-schema': schema } };
    await publisher.publish(odd, publisher.nextSequenceId());
    await runtime.publisher(source).publish('next', { key });
  }

  await expect.poll(() => [...blocked], { timeout: 45_000 }).toEqual([]);
});
