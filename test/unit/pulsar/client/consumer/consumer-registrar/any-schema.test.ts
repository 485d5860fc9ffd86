// The schema that a consumer declares if it accepts any, against a scripted broker.
import { expect, it } from 'vitest';
import { TOPIC, startClient } from '../../../../../support/fakes/scripted-consumer.js';

const AUTO_CONSUME = 21;
const STRING = 1;

it.each([
  { name: 'AutoConsume', protocolVersion: 21, options: { acceptsAnySchema: true }, type: AUTO_CONSUME },
  { name: 'nothing to a broker before Pulsar 3.0', protocolVersion: 20, options: { acceptsAnySchema: true } },
  { name: 'nothing by default', protocolVersion: 21, options: {} },
  {
    name: 'its own schema if it has one',
    protocolVersion: 21,
    options: { acceptsAnySchema: true, schema: { type: 'string' } as const },
    type: STRING,
  },
])('a consumer declares $name', async ({ protocolVersion, options, type }) => {
  const { client, server } = await startClient({
    CONNECT: (_, peer) => peer.send('CONNECTED', { serverVersion: 'scripted', protocolVersion }),
  });

  await client.subscribe({ topics: [TOPIC], subscription: 's', ...options });

  expect((await server.command('SUBSCRIBE')).schema?.type).toBe(type);
});
