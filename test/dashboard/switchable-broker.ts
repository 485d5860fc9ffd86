// A development broker that a test starts, freezes and stops. A proxy keeps its address reserved while it is down.
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { embedded } from 'pulsework/embedded';
import { serveBroker } from '../../src/pulsar/server/broker-server.js';
import { closedAfterTest } from '../support/closed-after-test.js';

export async function switchableBroker() {
  const { broker } = closedAfterTest(embedded());
  let server: Awaited<ReturnType<typeof serveBroker>> | undefined;
  let isFrozen = false;
  const upstreams = new Set<Socket>();
  const proxy = createServer((client) => {
    if (server === undefined) return void client.destroy();
    const upstream = connect(server.port, '127.0.0.1');
    upstreams.add(upstream);
    if (isFrozen) upstream.cork();
    pipeline(client, upstream, client, () => upstreams.delete(upstream));
  });
  await once(closedAfterTest(proxy).listen(0, '127.0.0.1'), 'listening');
  return closedAfterTest({
    serviceUrl: `pulsar://127.0.0.1:${(proxy.address() as AddressInfo).port}`,
    async start(): Promise<void> {
      server = await serveBroker(broker);
    },
    /** Connections stay open, and their requests get no answer. */
    freeze(): void {
      isFrozen = true;
      for (const upstream of upstreams) upstream.cork();
    },
    thaw(): void {
      isFrozen = false;
      for (const upstream of upstreams) upstream.uncork();
    },
    async close(): Promise<void> {
      const running = server;
      server = undefined;
      await running?.close();
    },
  });
}
