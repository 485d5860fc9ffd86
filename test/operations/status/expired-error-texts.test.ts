// Status reports stop repeating an error text an hour after its message was settled, so that retention can remove it.
import { expect, it, onTestFinished } from 'vitest';
import { embedded } from '../../../src/embedded.js';
import {
  defineHandler,
  hours,
  minutes,
  poison,
  retryAfter,
  success,
  topic,
  type HandlerOptions,
} from '../../../src/index.js';
import { WorkerStatusWatcher } from '../../../src/tools/operations/workers/worker-status-watcher.js';
import { World } from '../../support/fixtures/runtime-world.js';

async function mailer(options: HandlerOptions = {}) {
  const world = new World();
  const { clock, broker } = world;
  const fullName = (name: string) => broker.fullName(name);
  const watch = new WorkerStatusWatcher({ transport: embedded({ broker }), clock, fullName });
  onTestFinished(() => watch.close().then(() => world.end()));
  const handler = defineHandler({
    ...{ name: 'mailer', source: topic<string>('mails'), subscription: 'mailer', ...options },
    handle({ payload, attempt }) {
      if (payload === 'ann') return poison('no mailbox for ann');
      return attempt > 1
        ? success()
        : retryAfter(payload === 'bob' ? 1_000 : hours(1) + minutes(5), `${payload} is full`);
    },
  });
  const [runtime] = await Promise.all([world.start({ handlers: [handler], status: true }), clock.advanceBy(1_000)]);
  return {
    send: (name: string) => runtime.publisher(topic<string>('mails')).publish(name, { key: `key-${name.length}` }),
    reportAfter: async (ms: number) => {
      await clock.advanceBy(ms);
      return watch.workers()[0]!.report.handlers[0]!;
    },
  };
}

it('a report keeps the fields of an old failure, and its text only while the message waits for a retry', async () => {
  const { send, reportAfter } = await mailer();
  for (const name of ['ann', 'bob', 'carol']) await send(name);
  const early = await reportAfter(minutes(59));
  expect(early.finalFailure).toBe('no mailbox for ann');
  expect(early.recentFailures.map(({ reason }) => reason).sort()).toEqual([
    'bob is full',
    'carol is full',
    'no mailbox for ann',
  ]);

  const later = await reportAfter(minutes(2));

  expect(later.finalFailure).toBeUndefined();
  expect(later.recentFailures).toEqual(
    early.recentFailures.map((failure) => (failure.key === 'key-5' ? failure : { ...failure, reason: '' })),
  );
  expect(JSON.stringify(await reportAfter(minutes(5)))).not.toMatch(/for ann|is full/);
});

it('a key that is still blocked keeps its reason', async () => {
  const { send, reportAfter } = await mailer({ type: 'key-shared', ordering: 'key', onDeadLetter: 'block-key' });
  await send('ann');

  expect(await reportAfter(minutes(61))).toMatchObject({
    blockedKeys: { rows: [{ reason: expect.stringContaining('no mailbox for ann') }] },
  });
});
