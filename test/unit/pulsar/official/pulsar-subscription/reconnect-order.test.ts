// Key order on the official client across a reconnect. The addon does not say on which connection a message arrived.
import { Runtime, defineHandler, success } from 'pulsework';
import { pulsar } from 'pulsework/pulsar';
import { FakeClock } from 'pulsework/testing';
import { describe, expect, it, onTestFinished } from 'vitest';
import { CONNECTION_POLL_INTERVAL_MS } from '../../../../../src/pulsar/official/pulsar-subscription.js';
import { SILENT } from '../../../../support/pulsar-client/message-kit.js';
import { ScriptedClient, moduleWithClient, turn } from '../../../../support/pulsar-client/scripted-client.js';

const TOPIC = 'persistent://public/default/t';

/** Starts a handler that is running message 1 and keeps it until `finish`. */
async function busyHandler() {
  const client = new ScriptedClient();
  const clock = new FakeClock();
  const transport = pulsar({ serviceUrl: 'pulsar://localhost:6650', module: moduleWithClient(client), clock });
  const firstMayEnd = Promise.withResolvers<void>();
  const runs: unknown[] = [];
  const handler = defineHandler({
    ...{ name: 'h', source: TOPIC, subscription: 's', type: 'failover', ordering: 'partition', concurrency: 4 },
    handle: async ({ payload }) => {
      runs.push(payload);
      if (payload === 1) await firstMayEnd.promise;
      return success();
    },
  });
  const starting = Runtime.start({ transport, clock, logger: SILENT, handlers: [handler] });
  await turn();
  await clock.advanceBy(0);
  const runtime = await starting;
  onTestFinished(async () => {
    client.finishCloses();
    await runtime.drain();
  });
  const deliver = async (...entries: readonly number[]): Promise<void> => {
    for (const entry of entries) {
      await client.consumers.at(-1)!.deliver(entry, String(entry));
      client.finishCloses();
      await clock.advanceBy(0);
    }
  };
  const setConnected = async (connected: boolean): Promise<void> => {
    client.consumers.at(-1)!.connected = connected;
    await clock.advanceBy(CONNECTION_POLL_INTERVAL_MS);
  };
  const finish = async (): Promise<unknown[]> => {
    firstMayEnd.resolve();
    await clock.advanceBy(CONNECTION_POLL_INTERVAL_MS);
    return runs;
  };
  await deliver(1);
  return { client, deliver, setConnected, finish };
}

describe('a key-ordered handler on the official pulsar-client package', () => {
  it('keeps order when a message of the lost connection arrives after the reconnect', async () => {
    const { deliver, setConnected, finish } = await busyHandler();
    await deliver(2);
    await setConnected(false);
    await setConnected(true);
    await deliver(3);
    await deliver(1, 2, 3);
    expect(await finish()).toEqual([1, 2, 3]);
  });

  it('keeps order when a message is dropped while disconnected and its successor arrives after the reconnect', async () => {
    const { deliver, setConnected, finish } = await busyHandler();
    await finish();
    await setConnected(false);
    await deliver(2);
    await setConnected(true);
    await deliver(3);
    await deliver(2, 3);
    expect(await finish()).toEqual([1, 2, 3]);
  });

  it('does not resubscribe if the first message after a reconnect is the oldest unacknowledged one', async () => {
    const { client, deliver, setConnected, finish } = await busyHandler();
    await setConnected(false);
    await deliver(2);
    await setConnected(true);
    await deliver(1, 2, 3);
    expect([await finish(), client.consumers.length]).toEqual([[1, 2, 3], 1]);
  });

  it('resubscribes only once after a reconnect if another worker has acknowledged the older messages', async () => {
    const { client, deliver, setConnected, finish } = await busyHandler();
    await deliver(2);
    await setConnected(false);
    await setConnected(true);
    await deliver(3);
    await deliver(3);
    expect([await finish(), client.consumers.length]).toEqual([[1, 3], 2]);
  });
});
