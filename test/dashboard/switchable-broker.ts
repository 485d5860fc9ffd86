// A development broker that a test starts and stops. A proxy keeps its address reserved while it is down.
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { pipeline } from 'node:stream';
import { embedded } from 'pulsework/embedded';
import { serveBroker } from '../../src/dev-server/broker-server.js';
import { closedAfterTest } from '../support/closed-after-test.js';

export async function switchableBroker() {
  const { broker } = closedAfterTest(embedded());
  let server: Awaited<ReturnType<typeof serveBroker>> | undefined;
  const proxy = createServer((client) => {
    if (server === undefined) client.destroy();
    else pipeline(client, connect(server.port, '127.0.0.1'), client, () => undefined);
  });
  await once(closedAfterTest(proxy).listen(0, '127.0.0.1'), 'listening');
  return closedAfterTest({
    serviceUrl: `pulsar://127.0.0.1:${(proxy.address() as AddressInfo).port}`,
    async start(): Promise<void> {
      server = await serveBroker(broker);
    },
    async close(): Promise<void> {
      const running = server;
      server = undefined;
      await running?.close();
    },
  });
}
