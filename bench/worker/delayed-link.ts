// A loopback TCP relay that adds network delay. It rewrites lookup responses, so that clients keep using the relay.
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { WireClient } from '../../src/wire.js';
import { relay } from '../harness/delayed-relay.js';

/**
 * Starts a relay that lasts as long as this process, and returns its service URL.
 * @param topic an existing topic, used to check that clients cannot bypass the relay.
 */
export async function startDelayedLink(brokerUrl: string, eachWayMs: number, topic: string): Promise<string> {
  const { hostname: host, port } = new URL(brokerUrl);
  const server = createServer({ noDelay: true }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const serviceUrl = `pulsar://127.0.0.1:${(server.address() as AddressInfo).port}`;
  if (serviceUrl.length !== brokerUrl.length) {
    throw new Error('a delayed link needs a broker on 127.0.0.1 with a five-digit port; unset PULSAR_URL');
  }

  let rewritten = 0;
  server.unref().on('connection', (client) => {
    const broker = connect({ host, port: Number(port), noDelay: true });
    broker.on('data', (chunk: Buffer) => {
      for (let at = chunk.indexOf(brokerUrl); at >= 0; at = chunk.indexOf(brokerUrl, at)) {
        chunk.write(serviceUrl, at);
        rewritten += 1;
      }
    });
    relay(client, broker, eachWayMs);
    relay(broker, client, eachWayMs);
  });

  const probe = new WireClient({ serviceUrl });
  await probe.publisher(topic);
  await probe.close();
  if (rewritten === 0) throw new Error(`the broker does not advertise ${brokerUrl}; unset PULSAR_URL`);
  return serviceUrl;
}
