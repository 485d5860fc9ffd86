// A real broker stops delivering at its limits of unacknowledged messages. The runtime reports it, and the report clears.
import { randomUUID } from 'node:crypto';
import { expect, onTestFinished } from 'vitest';
import { Runtime, defer, defineHandler, success, topic } from '../../../src/index.js';
import { wire } from '../../../src/wire.js';
import { problemLog } from '../../support/problem-log.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';

const WAIT = { timeout: 60_000, interval: 200 };
const MESSAGES = 60;

async function blockedWorker(pulsar: SharedPulsar, policy: string, adminUrl?: string) {
  const namespace = `public/unacked-${randomUUID()}`;
  await pulsar.admin.createNamespace(namespace);
  await pulsar.admin.call('POST', `/namespaces/${namespace}/${policy}`, 20);
  const source = topic<number>('jobs');
  const done = new Set<number>();
  let works = false;
  const handler = defineHandler({
    ...{ name: 'h', source, subscription: 's', prefetch: 10 },
    handle: ({ payload }) => {
      if (!works) return defer(500);
      done.add(payload);
      return success();
    },
  });
  const { logger, problems } = problemLog();
  const transport = wire({ serviceUrl: pulsar.serviceUrl, adminUrl });
  const runtime = await Runtime.start({ transport, namespace, handlers: [handler], logger });
  onTestFinished(async () => {
    await runtime.drain();
  });
  for (let n = 0; n < MESSAGES; n++) await runtime.publisher(source).publish(n);
  return { runtime, problems, done, recover: () => (works = true) };
}

test.for([
  ['maxUnackedMessagesPerConsumer', false],
  ['maxUnackedMessagesPerSubscription', true],
] as const)(
  'reaching %s degrades health, and health returns to running once the limit no longer blocks delivery (adminUrl: %s)',
  async ([policy, usesAdmin], { pulsar }) => {
    const { runtime, problems, done, recover } = await blockedWorker(
      pulsar,
      policy,
      usesAdmin ? pulsar.address.adminUrl : undefined,
    );

    await expect.poll(() => runtime.stalls(), WAIT).toMatchObject([{ kind: 'unacked-limit', subscription: 's' }]);
    expect(runtime.health()[0]?.state).toBe('degraded');
    expect(problems()).toContain(`raise ${policy}`);

    recover();
    await expect.poll(() => [done.size, runtime.health()[0]?.state], WAIT).toEqual([MESSAGES, 'running']);
  },
);

test('without adminUrl, a worker that stops receiving messages logs maxUnackedMessagesPerSubscription as a possible cause', async ({
  pulsar,
}) => {
  const { problems } = await blockedWorker(pulsar, 'maxUnackedMessagesPerSubscription');

  await expect.poll(problems, WAIT).toContain('may have reached maxUnackedMessagesPerSubscription');
});
