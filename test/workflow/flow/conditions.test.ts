// A condition fires in any turn after which it is met, even if the next result is ready and would end that state.
import { minutes } from 'pulsework';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { startInKit } from '../../support/workflow/started-in-kit.js';

const main = (run: (flow: ExtendedFlow) => Promise<unknown>) =>
  defineWorkflow({ name: 'main', version: 1, input: z.null(), run: (flow) => run(flow) });

type Operation = (flow: ExtendedFlow, name: string) => Promise<unknown>;

const OPERATIONS: readonly [string, Operation][] = [
  ['a step', (flow, name) => flow.step(name, () => undefined)],
  ['a publish', (flow, name) => flow.publish(name, null)],
  ['a signal to another workflow', (flow, name) => flow.handle('other', name).signal('hello', null)],
  ['a rejected publish', (flow, name) => flow.publish(`bad://${name}`, null).catch(() => undefined)],
];

it.each(OPERATIONS)('a condition that is met only during %s fires', async (_, operate) => {
  await using kit = await startInKit(
    main(async (flow) => {
      let door = 'closed';
      const seen = flow.condition('open', () => door === 'open').then(() => door);
      await flow.step('unlock', () => undefined);
      door = 'open';
      await operate(flow, 'announce');
      door = 'locked';
      return seen;
    }),
  );

  expect(await kit.endAfter(minutes(1))).toMatchObject({ status: 'completed', result: 'open' });
});

it.each(OPERATIONS)('a condition that is met between %s and a parallel one fires', async (_, operate) => {
  await using kit = await startInKit(
    main(async (flow) => {
      let finished = 0;
      const seen = flow.condition('half done', () => finished === 1).then(() => finished);
      await Promise.all(['left', 'right'].map((name) => operate(flow, name).then(() => (finished += 1))));
      return seen;
    }),
  );

  expect(await kit.endAfter(minutes(1))).toMatchObject({ status: 'completed', result: 1 });
});

it('each of many conditions fires in a loop of publishes that needs several writes', async () => {
  const numbers = Array.from({ length: 150 }, (_, n) => n);
  await using kit = await startInKit(
    main(async (flow) => {
      let current = -1;
      const seen = numbers.map((n) => flow.condition(`at ${n}`, () => current === n).then(() => current));
      for (current of numbers) await flow.publish('out', current);
      return Promise.all(seen);
    }),
  );

  expect(await kit.endAfter(minutes(1))).toMatchObject({ status: 'completed', result: numbers });
});

it('only one of two waiters for a lock takes it during a publish', async () => {
  await using kit = await startInKit(
    main(async (flow) => {
      let holders = 0;
      const work = async (): Promise<number> => {
        await flow.condition('free', () => holders === 0);
        const count = ++holders;
        await flow.publish('out', count);
        holders -= 1;
        return count;
      };
      return Promise.all([work(), work(), flow.publish('out', 0).then(() => 0)]);
    }),
  );

  expect(await kit.endAfter(minutes(1))).toMatchObject({ status: 'completed', result: [1, 1, 0] });
});

it('a loop over a condition that is always met does not keep a publish from completing', async () => {
  await using kit = await startInKit(
    main(async (flow) => {
      const state = { isPublished: false };
      void flow.publish('out', null).then(() => (state.isPublished = true));
      while (!state.isPublished) await flow.condition('always', () => true);
      return 'published';
    }),
  );

  expect(await kit.endAfter(minutes(1))).toMatchObject({ status: 'completed', result: 'published' });
});

it('a retry keeps a condition that fired during a publish', async () => {
  let isBroken = true;
  await using kit = await startInKit(
    main(async (flow) => {
      let door = 'open';
      const seen = flow.condition('open', () => door === 'open').then(() => door);
      await flow.publish('out', null);
      door = 'locked';
      const result = await seen;
      await flow.step('report', () => (isBroken ? Promise.reject(new Error('down')) : undefined), {
        redelivery: { maxDeliveries: 1 },
      });
      return result;
    }),
  );
  expect(await kit.endAfter(minutes(1))).toMatchObject({ status: 'failed' });
  isBroken = false;
  await kit.test.retry('main', 'A');

  expect(await kit.endAfter(minutes(1))).toMatchObject({ status: 'completed', result: 'open' });
});

it('an update that meets a condition and publishes is answered before the run continues as new', async () => {
  await using kit = await startInKit(
    defineWorkflow({
      name: 'main',
      version: 1,
      input: z.null(),
      updates: { add: { input: z.number() } },
      async run(flow) {
        let total = 0;
        flow.onUpdate('add', async (cents) => {
          total += cents;
          await flow.publish('out', total);
          return total;
        });
        await flow.condition('full', () => total >= 100);
        return flow.continueAsNew(null);
      },
    }),
  );

  expect(await kit.test.update('main', 'A', 'add', 120)).toBe(120);
});

it('a signal handler that meets a condition finishes its publishes before the method returns', async () => {
  await using kit = await startInKit(
    main(async (flow) => {
      const state = { isPaid: false, told: [] as string[] };
      flow.onSignal('paid', async () => {
        state.isPaid = true;
        for (const team of ['billing', 'shipping']) {
          await flow.publish(team, null);
          state.told.push(team);
        }
      });
      await flow.condition('paid', () => state.isPaid);
      return state.told;
    }),
  );
  await kit.test.signal('main', 'A', 'paid');

  expect(await kit.endAfter(minutes(1))).toMatchObject({ status: 'completed', result: ['billing', 'shipping'] });
});
