// The official client stores a delivery time in a property. No copy that an operator makes may wait for that time.
import { defineHandler, hours, poison, retry, steppedBackoff, success, topic, type Outcome } from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { DeadLetters, Messages } from 'pulsework/operations';
import { expect } from 'vitest';
import { callApi } from '../../support/dashboard-api.js';
import { SILENT } from '../../support/pulsar-client/message-kit.js';
import { test, type TwoClients } from '../../support/pulsar-client/two-clients.js';

const hooks = topic<string>('hooks');

/** Publishes one message, whose first run asks for a retry in an hour. The next runs return `outcomes`, then succeed. */
async function startWithWaitingRetry(twoClients: TwoClients, retryTopic: boolean, ...outcomes: Outcome[]) {
  const remaining = [retry('the dependency is down'), ...outcomes];
  const attempts: number[] = [];
  const handler = defineHandler({
    name: 'hooks',
    subscription: 'hooks',
    source: hooks,
    retryTopic,
    redelivery: { maxDeliveries: 3, backoff: steppedBackoff([hours(1)]) },
    handle: ({ attempt }) => {
      attempts.push(attempt);
      return remaining.shift() ?? success();
    },
  });
  const { namespace } = twoClients;
  const config = { namespace, status: true, handlers: [handler], logger: SILENT };
  const plugin = dashboard({ port: 0 });
  const worker = await twoClients.startWorker({ ...config, plugins: [plugin] });
  const operator = { ...config, transport: twoClients.newOperatorTransport() };
  const messages = new Messages(operator);
  await worker.publisher(hooks).publish('a');
  await expect.poll(async () => (await messages.retries()).total).toBe(1);
  return { attempts, plugin, messages, letters: new DeadLetters(operator) };
}

test.for([
  { place: 'on a retry topic', retryTopic: true },
  { place: 'in the worker', retryTopic: false },
])('retryNow runs a retry that waits $place', async ({ retryTopic }, { twoClients }) => {
  const { attempts, messages } = await startWithWaitingRetry(twoClients, retryTopic);

  expect((await messages.retryNow()).total).toBe(1);

  await expect.poll(() => attempts).toEqual([1, 2]);
});

test('the dashboard runs a retry that waits on a retry topic', async ({ twoClients }) => {
  const { attempts, plugin } = await startWithWaitingRetry(twoClients, true);

  expect((await callApi(plugin, 'retries/run', { handler: 'hooks' })).body).toMatchObject({ total: 1 });

  await expect.poll(() => attempts).toEqual([1, 2]);
});

test.for(['retry-topic', 'source', 'handler'] as const)(
  'a letter that died before its retry was due runs at once after an import and a redrive via %s',
  async (via, { twoClients }) => {
    const { attempts, messages, letters } = await startWithWaitingRetry(twoClients, true, poison('bad hook'));
    await messages.retryNow();
    await expect.poll(async () => (await letters.groups()).groups).toHaveLength(1);
    const input: Buffer[] = [];
    for await (const line of letters.export()) input.push(Buffer.from(`${line}\n`));
    await letters.purge({ all: true });

    expect(await letters.import({ input })).toMatchObject({ imported: 1 });
    await letters.redrive({ via });

    await expect.poll(() => attempts).toEqual([1, 2, 1]);
  },
);

test('a replay runs a delayed message that was handled, and skips one that still waits', async ({
  twoClients,
  pulsar,
}) => {
  const { namespace } = twoClients;
  const handled: string[] = [];
  const handler = defineHandler({
    name: 'hooks',
    subscription: 'hooks',
    source: hooks,
    handle: ({ payload }) => {
      handled.push(payload);
      return success();
    },
  });
  const config = { namespace, handlers: [handler], logger: SILENT };
  const worker = await twoClients.startWorker(config);
  await worker.publisher(hooks).publish('later', { deliverAfterMs: hours(1) });
  await worker.publisher(hooks).publish('soon', { deliverAfterMs: 100 });
  await expect.poll(() => handled).toEqual(['soon']);
  await expect
    .poll(async () => (await pulsar.admin.stats(`persistent://${namespace}/hooks`)).subscriptions['hooks']?.msgBacklog)
    .toBe(1);
  const messages = new Messages({ ...config, transport: twoClients.newOperatorTransport() });

  await messages.replay({ handler: 'hooks', since: new Date(0) });

  expect(handled).toEqual(['soon', 'soon']);
});
