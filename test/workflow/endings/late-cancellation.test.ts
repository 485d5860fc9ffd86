// A cancellation has its effect although the workflow is blocked, backing off, busy or already cancelled.
import { minutes, seconds } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { main } from '../../support/workflow/deploys.js';
import { startInKit } from '../../support/workflow/started-in-kit.js';

const child = main((flow) => flow.signal('never'), { name: 'child' });

function untilAborted({ signal }: { readonly signal: AbortSignal }): Promise<never> {
  return new Promise((_, reject) => signal.addEventListener('abort', () => reject(new Error('aborted'))));
}

it('a child is cancelled once the bug that blocked the cancellation of its parent is fixed', async () => {
  const parent = (hasBug: boolean) =>
    main(async (flow) => {
      try {
        await flow.all([flow.child('child', null, { id: 'C' }), flow.step('work', untilAborted)]);
      } catch (error) {
        throw hasBug ? new TypeError('bug') : error;
      }
    });
  await using run = await startInKit([parent(true), child]);
  await run.test.advanceBy(seconds(1));
  await run.test.cancel('main', 'A');
  expect((await run.endAfter(seconds(1))).status).toBe('blocked');
  await run.test.restart([parent(false), child]);

  expect((await run.endAfter(minutes(1))).status).toBe('cancelled');
  expect((await run.test.describe('child', 'C'))?.status).toBe('cancelled');
});

it.each([1, 2])('a cancellation stops code that only publishes, in %i loops', async (count) => {
  const loop = async (flow: ExtendedFlow): Promise<void> => {
    for (let n = 0; n < 300; n++) await flow.publish('out', n);
  };
  const code = main((flow) => Promise.all(Array.from({ length: count }, () => loop(flow))), { name: 'loops' });
  await using run = await startInKit([main(async () => undefined), code]);
  await run.test.cancel('loops', 'B');
  await run.test.start('loops', { id: 'B', input: null });
  await run.test.advanceBy(seconds(1));

  expect((await run.test.describe('loops', 'B'))?.status).toBe('cancelled');
  expect((await run.test.published('out')).length).toBeLessThan(150);
});

/** The first run reads no signal, and needs a minute to stop. A later run returns its first signal. */
async function slowToStop(options: object = {}, continues = false) {
  const code = main(
    async (flow, input: unknown) => {
      if (input === 'next') return flow.signal('item');
      if (input === null) await flow.sleep('first', 1);
      const work = flow.step('work', () => run.pause(minutes(1)));
      if (continues && input === null) return flow.continueAsNew('continued');
      try {
        return await flow.all([work, flow.signal('never')]);
      } finally {
        if (continues) await flow.sleep('clean up', minutes(1));
      }
    },
    { idReuse: 'after-end', ...options },
  );
  const run = await startInKit([code]);
  const send = async (event: 'cancel' | 'signal', thenMs = seconds(1)): Promise<void> => {
    if (event === 'cancel') await run.test.cancel('main', 'A');
    else await run.test.signalWithStart('main', { id: 'A', input: 'next', signal: 'item', payload: 'tea' });
    await run.test.advanceBy(thenMs);
  };
  await run.test.advanceBy(seconds(1));
  return Object.assign(run, { send });
}

it('a signal after a cancellation begins the next run, also if a grace period ends the first', async () => {
  await using run = await slowToStop({ timeoutMs: seconds(10), graceMs: seconds(10) });
  await run.send('cancel');
  await run.send('signal');

  expect((await run.endAfter(minutes(2))).result).toBe('tea');
});

it('a signal after a cancellation begins the next run, also if the cancellation came during continueAsNew', async () => {
  await using run = await slowToStop({}, true);
  await run.send('cancel', seconds(70));
  await run.send('signal');

  expect((await run.endAfter(minutes(2))).result).toBe('tea');
});

it('a signal between two cancellations begins no run', async () => {
  await using run = await slowToStop();
  for (const event of ['cancel', 'signal', 'cancel'] as const) await run.send(event);

  expect((await run.endAfter(minutes(2))).status).toBe('cancelled');
});

it('a cancellation ends a loop that catches the rejection of continueAsNew', async () => {
  let rejections = 0;
  const code = main(async (flow) => {
    await flow.step('reserve', () => 1, { compensate: () => undefined });
    await flow.signal('never').catch(() => undefined);
    // The limit keeps a regression from blocking the event loop.
    while (rejections < 100_000) await flow.continueAsNew(null).catch(() => (rejections += 1));
  });
  await using run = await startInKit([code]);
  await run.test.settled();
  await run.test.cancel('main', 'A');

  expect((await run.endAfter(seconds(1))).status).toBe('cancelled');
  expect(run.test.steps).toEqual(['reserve', 'undo reserve']);
  expect(rejections).toBe(1_000);
});

it('a cancellation reaches the other branches while a crashing step backs off', async () => {
  const code = main((flow) => flow.all([flow.child('child', null, { id: 'C' }), flow.step('crash', untilAborted)]));
  await using run = await startInKit([code, child]);
  const backoffMs = async (): Promise<number> =>
    ((await run.test.describe('main', 'A'))?.waits[0]?.untilMs ?? 0) - run.test.clock.now();
  while ((await backoffMs()) < minutes(1)) {
    await run.test.advanceBy(seconds(1));
    run.test.kill();
    await run.test.restart();
    await run.test.advanceBy(seconds(35));
  }
  const attempts = run.test.steps.length;
  await run.test.cancel('main', 'A');
  await run.test.settled();

  expect((await run.test.describe('child', 'C'))?.status).toBe('cancelled');
  expect(run.test.steps).toHaveLength(attempts);
});
