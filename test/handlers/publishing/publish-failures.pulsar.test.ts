// Destinations that fail on a real broker: missing and recreated topics, backlog quotas, and non-persistent sources.
import { randomUUID } from 'node:crypto';
import {
  Runtime,
  defineHandler,
  hours,
  poison,
  retryAfter,
  success,
  topic,
  type HandlerOptions,
  type LogFields,
  type Outcome,
} from 'pulsework';
import { WireClient, wire } from 'pulsework/wire';
import { expect } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';
import type { Json } from '../../support/servers/real-pulsar/pulsar-admin.js';
import { receive, texts } from '../../support/received.js';

const WAIT = { timeout: 60_000, interval: 100 };
const NO_AUTO_CREATION = { autoTopicCreation: { allowAutoTopicCreation: false } };
const receipts = topic('receipts');
const forward = (value: unknown): Outcome => success(receipts.message(value));

async function namespaceWith({ admin, serviceUrl }: SharedPulsar, policies: Record<string, Json> = {}) {
  const namespace = `public/publish-${randomUUID()}`;
  await admin.createNamespace(namespace);
  for (const [name, value] of Object.entries(policies)) {
    await admin.call('POST', `/namespaces/${namespace}/${name}`, value);
  }
  const full = (name: string): string => `persistent://${namespace}/${name}`;
  const warnings: string[] = [];
  const runs: unknown[] = [];
  const warn = (message: string, fields?: LogFields): void =>
    void warnings.push(`${message}: ${String(fields?.['topic'])}`);
  const logger = { debug: () => undefined, info: () => undefined, warn, error: warn };

  async function start(handle = forward, options: HandlerOptions = {}, source = topic('orders')) {
    const handler = defineHandler({
      name: 'h',
      source,
      subscription: 's',
      ...options,
      handle: ({ payload }) => {
        runs.push(payload);
        return handle(payload);
      },
    });
    const transport = wire({ serviceUrl, reconnectMaxMs: 500 });
    const runtime = closedAfterTest(
      await Runtime.start({ transport, namespace, logger, maxLogRepeats: Infinity, handlers: [handler] }),
    );
    const stalls = (): string =>
      runtime
        .stalls()
        .map(({ reason }) => reason)
        .join('\n');
    return { runtime, stalls, input: runtime.publisher(source) };
  }

  async function read(name: string, count: number): Promise<string[]> {
    const client = new WireClient({ serviceUrl });
    try {
      const consumer = await client.subscribe({
        topics: [full(name)],
        subscription: 'reader',
        type: 'exclusive',
        initialPosition: 'earliest',
      });
      return texts(await receive(consumer, count, WAIT.timeout)).toSorted();
    } finally {
      await client.close();
    }
  }
  return { namespace, full, warnings, runs, start, read };
}

test('a missing or deleted output topic is reported as TopicNotFound, and the failed publish does not count as an attempt', async ({
  pulsar,
}) => {
  const { full, warnings, runs, start, read } = await namespaceWith(pulsar, NO_AUTO_CREATION);
  await pulsar.admin.createTopic(full('orders'));
  const { input, stalls } = await start(forward, { publishes: [receipts], redelivery: { maxDeliveries: 1 } });
  const advice = 'topic does not exist and automatic topic creation is off; create the topic';
  await expect.poll(() => warnings, WAIT).toContain(`output ${advice}: ${full('receipts')}`);
  await expect.poll(() => warnings, WAIT).toContain(`dead letter ${advice}: ${full('orders-s-DLQ')}`);

  for (const value of [1, 2]) {
    await input.publish(value);
    await expect.poll(stalls, WAIT).toContain('TopicNotFound');
    await pulsar.admin.createTopic(full('receipts'));
    expect(await read('receipts', 1)).toEqual([`${value}`]);
    await expect.poll(stalls, WAIT).toBe('');
    await pulsar.admin.deleteTopic(full('receipts'));
  }
  expect(runs).toEqual([1, 2]);
}, 180_000);

test.for([{ topicType: 'non-partitioned' }, { topicType: 'partitioned', defaultNumPartitions: 2 }] as Record<
  string,
  Json
>[])(
  'a topic that the broker would auto-create as $topicType is not reported missing, and the check does not create it',
  async (policy, { pulsar }) => {
    const { namespace, full } = await namespaceWith(pulsar, {
      autoTopicCreation: { allowAutoTopicCreation: true, ...policy },
    });
    const transport = closedAfterTest(wire({ serviceUrl: pulsar.serviceUrl }));

    expect(await transport.isTopicMissing(full('receipts'))).toBe(false);
    expect(await pulsar.admin.call('GET', `/persistent/${namespace}`)).toEqual([]);
    expect(await pulsar.admin.call('GET', `/persistent/${namespace}/partitioned`)).toEqual([]);
  },
);

test('isTopicMissing() is false for existing topics and true for an absent one', async ({ pulsar }) => {
  const { full } = await namespaceWith(pulsar, NO_AUTO_CREATION);
  await pulsar.admin.createTopic(full('plain'));
  await pulsar.admin.createPartitionedTopic(full('split'), 2);
  const transport = closedAfterTest(wire({ serviceUrl: pulsar.serviceUrl }));

  const answers = await Promise.all(['plain', 'split', 'absent'].map((name) => transport.isTopicMissing(full(name))));
  expect(answers).toEqual([false, false, true]);
});

test.for(['producer_request_hold', 'producer_exception'])(
  'a backlog quota with %s degrades health until it is lifted, and broker deduplication does not drop the retried publishes',
  { timeout: 180_000 },
  async (policy, { pulsar }) => {
    const { admin } = pulsar;
    // A periodic deduplication snapshot can make the broker admit a producer despite the quota.
    const policies = { deduplication: true, deduplicationSnapshotInterval: 0 };
    const { namespace, full, warnings, runs, start, read } = await namespaceWith(pulsar, policies);
    await admin.createSubscription(full('receipts'), 'reader');
    const { runtime, input, stalls } = await start();
    await runtime.publisher(receipts).publish(0, { properties: { filler: 'x'.repeat(20_000) } });
    await admin.call('POST', `/namespaces/${namespace}/backlogQuota`, { limitSize: 10_000, limitTime: -1, policy });
    // The broker checks the quota when a producer connects, and otherwise only once a minute.
    await admin.unload(full('receipts'));

    await input.publish(1);
    await expect.poll(stalls, WAIT).toContain('ProducerBlockedQuotaExceeded');
    expect(runtime.health()[0]?.state).toBe('degraded');
    await expect.poll(() => warnings.join('\n'), WAIT).toContain('publishing failed');
    await input.publish(2);
    await admin.call('DELETE', `/namespaces/${namespace}/backlogQuota`);

    expect(await read('receipts', 3)).toEqual(['0', '1', '2']);
    await expect.poll(stalls, WAIT).toBe('');
    expect(runs).toEqual([1, 2]);
  },
);

test('a handler on a non-persistent topic writes its dead letters and retry messages to persistent topics', async ({
  pulsar,
}) => {
  const { namespace, start, read } = await namespaceWith(pulsar);
  const handle = (value: unknown): Outcome => (value === 1 ? poison('invalid') : retryAfter(hours(1), 'later'));
  const { input } = await start(handle, { retryTopic: true }, topic(`non-persistent://${namespace}/ticks`));
  await input.publish(1);
  await input.publish(2);

  expect(await read('ticks-s-DLQ', 1)).toEqual(['1']);
  expect(await read('ticks-s-RETRY', 1)).toEqual(['2']);
});
