// Each query has a replay of its own, also after a long history. No answer depends on an earlier query.
import { minutes, seconds } from 'pulsework';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { oneWorker } from '../../support/workflow/one-worker.js';

/** The code runs after 120 steps, and then waits for the signal "end". */
async function startLongRun(
  code: (flow: ExtendedFlow, input: unknown) => unknown,
  options: { timeoutMs?: number } = {},
) {
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.any(),
    ...options,
    async run(flow: ExtendedFlow, input: unknown) {
      await flow.all(Array.from({ length: 120 }, (_, index) => flow.step(`row ${index}`, () => index)));
      await code(flow, input);
      await flow.signal('end');
    },
  });
  const worker = await oneWorker([job]);
  await worker.start('job', 'a', 'first');
  const ask = (name: string, input?: unknown) =>
    worker.fleet.during(worker.workflows.query('job', 'a', name, input), 10);
  const askTimes = async (count: number, name: string): Promise<unknown[]> => {
    const answers: unknown[] = [];
    while (answers.length < count) answers.push(await ask(name));
    return answers;
  };
  return { ...worker, ask, askTimes };
}

it('a repeated query shows each signal', async () => {
  const { askTimes, workflows, fleet } = await startLongRun((flow) => {
    let count = 0;
    flow.query('count', () => count);
    flow.onSignal('add', () => void (count += 1));
  });
  expect(await askTimes(2, 'count')).toEqual([0, 0]);

  await workflows.signal('job', 'a', 'add');
  expect(await askTimes(2, 'count')).toEqual([1, 1]);
  await workflows.signal('job', 'a', 'add');
  await fleet.advanceBy(100);
  expect(await askTimes(2, 'count')).toEqual([2, 2]);
});

it('shows a signal that no worker has recorded', async () => {
  const { askTimes, workflows, fleet } = await startLongRun((flow) => {
    let count = 0;
    flow.query('count', () => count);
    flow.onSignal('add', () => void (count += 1));
  });
  await workflows.pause('job', 'a');
  await fleet.advanceBy(100);
  await askTimes(3, 'count');

  await workflows.signal('job', 'a', 'add');

  expect(await askTimes(2, 'count')).toEqual([1, 1]);
});

it('a query that changes state affects no later answer', async () => {
  const { ask, askTimes } = await startLongRun((flow) => {
    const items = [2, 3, 1];
    flow.query('items', () => items);
    flow.query('reversed', () => items.reverse());
    flow.query('take', (count?: unknown) => items.splice(0, Number(count)));
    flow.query('only once', () => (items.pop() === 1 ? 'ok' : JSON.parse('{')));
  });

  expect(await askTimes(3, 'reversed')).toEqual([
    [1, 3, 2],
    [1, 3, 2],
    [1, 3, 2],
  ]);
  expect([await ask('take', 1), await ask('take', 2), await ask('take', 1)]).toEqual([[2], [2, 3], [2]]);
  expect(await askTimes(3, 'only once')).toEqual(['ok', 'ok', 'ok']);
  expect(await ask('items')).toEqual([2, 3, 1]);
});

it('a caller that changes its answer affects no later answer', async () => {
  const { ask } = await startLongRun((flow) => flow.query('items', () => [1]));
  for (let n = 0; n < 3; n++) ((await ask('items')) as number[]).push(2);

  expect(await ask('items')).toEqual([1]);
});

it('a query that reads an outside value sees each change', async () => {
  let price = 1;
  const { ask } = await startLongRun((flow) => {
    let loaded: Promise<number> | undefined;
    flow.query('price', () => price);
    flow.query('loaded price', () => (loaded ??= Promise.resolve(price)));
  });
  const answers: unknown[] = [];
  for (price of [1, 1, 2, 1]) answers.push(await ask('price'), await ask('loaded price'));

  expect(answers).toEqual([1, 1, 1, 1, 2, 2, 1, 1]);
});

it('an outside value that a query saves in the state affects no later answer', async () => {
  let price = 0;
  const { ask } = await startLongRun((flow) => {
    let saved: number | undefined;
    flow.query('price', () => (saved ??= price));
  });
  const answers: unknown[] = [];
  for (price of [1, 2, 3]) answers.push(await ask('price'));

  expect(answers).toEqual([1, 2, 3]);
});

it('a query that changes state because of an outside value affects no later answer', async () => {
  let isHoliday = false;
  const { ask } = await startLongRun((flow) => {
    let openDays = ['Monday', 'Tuesday'];
    flow.query('is open', () => {
      if (isHoliday) openDays = [];
      return openDays.length > 0;
    });
  });
  const answers: unknown[] = [];
  for (isHoliday of [true, true, false]) answers.push(await ask('is open'));

  expect(answers).toEqual([false, false, true]);
});

it('a query calls its handler once', async () => {
  let callCount = 0;
  const { askTimes } = await startLongRun((flow) => flow.query('calls', () => (callCount += 1)));

  expect(await askTimes(3, 'calls')).toEqual([1, 2, 3]);
});

it('shows a timeout that no worker has recorded', async () => {
  const { askTimes, fleet, store } = await startLongRun(
    async (flow) => {
      let state = 'waiting';
      flow.query('state', () => state);
      await flow.signal('paid').catch(() => (state = 'timed out'));
    },
    { timeoutMs: seconds(10) },
  );
  await store.acquire({ name: 'job', id: 'a' }, { owner: 'frozen', nowMs: fleet.clock.now(), leaseMs: minutes(5) });
  expect(await askTimes(3, 'state')).toEqual(['waiting', 'waiting', 'waiting']);

  await fleet.advanceBy(seconds(20));

  expect(await askTimes(1, 'state')).toEqual(['timed out']);
});

it('forgets a deleted workflow, and answers for the next one with its id', async () => {
  const { ask, askTimes, workflows, fleet, start } = await startLongRun((flow, input) =>
    flow.query('input', () => input),
  );
  await workflows.signal('job', 'a', 'end');
  await fleet.advanceBy(100);
  expect(await askTimes(3, 'input')).toEqual(['first', 'first', 'first']);

  await workflows.handle('job', 'a').delete();
  await expect(ask('input')).rejects.toMatchObject({ code: 'WORKFLOW_NOT_FOUND' });
  await start('job', 'a', 'second');

  expect(await ask('input')).toBe('second');
});
