// The backlogs, trends and full buffers that `pulsework status` and the dashboard show, in virtual time.
import { expect, it, onTestFinished } from 'vitest';
import { embedded } from '../../../src/embedded.js';
import { defineHandler, retryAfter, seconds, success, topic, type HandlerOptions } from '../../../src/index.js';
import { assessStatus } from '../../../src/tools/operations/workers/status-assessment.js';
import { buildStatusSummary } from '../../../src/tools/operations/workers/status-summary.js';
import { WorkerStatusWatcher } from '../../../src/tools/operations/workers/worker-status-watcher.js';
import { World } from '../../support/fixtures/runtime-world.js';

const NO_READINGS = { subscriptions: new Map(), brokerError: undefined, deadLetters: {}, workflows: {} };

async function mailer(runMs: number, options: HandlerOptions) {
  const world = new World();
  const { clock, broker } = world;
  const fullName = (name: string) => broker.fullName(name);
  const watch = new WorkerStatusWatcher({ transport: embedded({ broker }), clock, fullName });
  onTestFinished(() => watch.close().then(() => world.end()));
  const handler = defineHandler({
    ...{ name: 'mailer', source: 'mails', subscription: 'mailer', ...options },
    async handle({ payload }) {
      if (payload === 'bounce') return retryAfter(seconds(600));
      await new Promise<void>((resolve) => clock.setTimer(runMs, resolve));
      return success();
    },
  });
  const [runtime] = await Promise.all([world.start({ handlers: [handler], status: true }), clock.advanceBy(1_000)]);
  const reported = () => buildStatusSummary(watch, []).handlers;
  return {
    reported,
    wait: (count: number) => clock.advanceBy(seconds(count)),
    send: async (count: number, key: string, body = 'hi') => {
      for (let n = 0; n < count; n++) await runtime.publisher(topic<string>('mails')).publish(body, { key });
    },
    status: () => assessStatus(reported(), { ...NO_READINGS, workers: watch.workers(), plans: [], outbox: undefined }),
    pauses: () => world.log.filter(({ message }) => message === 'subscription paused').map(({ fields }) => fields),
  };
}

it('one look at the reports shows a backlog that grows, and later one that shrinks', async () => {
  const { send, wait, status, reported } = await mailer(1_000, { concurrency: 1 });
  for (let second = 0; second < 85; second++) await send(5, 'a').then(() => wait(1));

  expect(status()).toMatchObject({
    handlers: [{ backlog: expect.closeTo(336, -1), backlogTrend: { change: 240, overMs: 60_000 } }],
    problems: [{ title: 'mailer: falling behind' }],
  });
  // `--strict` goes by this status.
  expect(reported()[0]?.status.level).toBe('ok');

  await wait(70);
  expect(status()).toMatchObject({
    handlers: [{ backlogTrend: { change: -60 } }],
    problems: [{ title: 'mailer: falling behind' }],
  });
});

it('the backlog leaves out the messages on a retry topic', async () => {
  const { send, wait, status } = await mailer(0, { retryTopic: true });
  await send(3, 'a', 'bounce');
  await wait(10);

  expect(status().handlers).toMatchObject([{ backlog: 0 }]);
});

it.each<[string, HandlerOptions]>([
  ['fairness', { fairness: { maxConcurrent: 1 } }],
  ['ordering', { type: 'key-shared', ordering: 'key' }],
])('the status and the log name the key that fills its %s queue, until it has drained', async (_, options) => {
  const { send, wait, status, pauses } = await mailer(10_000, { ...options, maxLaneMessages: 10, redact: [/sk_\w+/] });
  await send(12, 'café sk_live');
  await wait(6);

  expect(status().problems).toMatchObject([
    {
      title: 'mailer: buffer full',
      cause: expect.stringContaining('Filled by café [redacted] (10 messages). At "maxLaneMessages"'),
    },
  ]);
  expect(pauses()).toMatchObject([{ limit: 'maxLaneMessages', keys: [{ key: 'café [redacted]', waiting: 10 }] }]);

  await wait(130);
  expect(status().problems).toEqual([]);
});

it('a buffer at maxHeldBytes names the tenant with the most bytes first', async () => {
  const { send, wait, status, pauses } = await mailer(10_000, { fairness: { maxConcurrent: 1 }, maxHeldBytes: 3_000 });
  await send(9, 'small');
  await send(6, 'big', 'x'.repeat(1_000));
  await wait(6);

  expect(pauses()).toMatchObject([
    { reason: 'held-full', limit: 'maxHeldBytes', keys: [{ key: 'big' }, { key: 'small' }] },
  ]);
  expect(status().problems[0]?.cause).toContain('Filled by big (3 messages), small (8 messages). At "maxHeldBytes"');
});

it('a buffer that retries fill blames no tenant', async () => {
  const { send, wait, status } = await mailer(10_000, { fairness: { maxConcurrent: 1 }, maxHeld: 3 });
  await send(3, 'patient');
  await send(5, 'bouncing', 'bounce');
  await wait(6);

  expect(status().problems.at(-1)?.cause).toContain('Filled by waiting retries. At "maxHeld"');
});
