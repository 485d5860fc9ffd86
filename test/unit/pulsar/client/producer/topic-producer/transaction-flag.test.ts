// The `deployments` campaign shows the effect of this flag on a real Pulsar 3.3.
import { expect, it } from 'vitest';
import { TOPIC, startClient } from '../../../../../support/fakes/scripted-consumer.js';

it('a producer registers with txnEnabled, so that Pulsar 3 hides its uncommitted messages', async () => {
  const { client, server } = await startClient();

  await client.publisher(TOPIC);

  expect(await server.command('PRODUCER')).toMatchObject({ txnEnabled: true });
});
