// Callbacks and batches on the memory, SQLite and PostgreSQL stores.
import { topic } from 'pulsework';
import { defineWorkflow, resolveOn } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { eventually, onEveryStore } from '../../support/workflow/every-store.js';
import { storeWith } from '../../support/workflow/store-with.js';

const events = topic('events', { payload: z.string() });

onEveryStore('one of the answers that race on two workers is accepted', async (fleet) => {
  let token: string | undefined;
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.null(),
    async run(flow) {
      const callback = await flow.callback('reply', { payload: z.number() });
      await flow.step('ask', () => void (token = callback.token));
      return callback.result;
    },
  });
  const workers = [(await fleet.worker([job])).workflows, (await fleet.worker([job])).workflows];
  const handle = await workers[0]!.start(job, { id: 'a', input: null });
  await eventually(() => token).toBeDefined();
  const outcomes = await Promise.all([0, 1, 2, 3].map((n) => workers[n % 2]!.resolve(token!, n)));
  expect(outcomes.toSorted()).toEqual(['accepted', 'repeated', 'repeated', 'repeated']);
  expect(await handle.result()).toBe(outcomes.indexOf('accepted'));
});

onEveryStore('events reach their callbacks before, during and after the start of the wait', async (fleet) => {
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.null(),
    triggers: [resolveOn(events, { callback: 'reply', key: ({ payload }) => payload.split(' ')[0]! })],
    async run(flow) {
      const next = async () => (await flow.callback('reply', { key: flow.id })).result;
      return [await next(), await next()];
    },
  });
  const { runtime, workflows } = await fleet.worker([job], { scanIntervalMs: 100 });
  await fleet.worker([job], { scanIntervalMs: 100 });
  const publish = async (key: string) => {
    for (const n of [1, 2]) await runtime.publisher(events).publish(`${key} ${n}`, { key });
  };
  const start = (id: string) => workflows.start(job, { id, input: null });
  await publish('early');
  await eventually(() => [...fleet.broker.stats('events').subscriptions.values()][0]?.backlog).toBe(0);
  await fleet.waitsFor(await start('late'), 'reply');
  const racing = ['a', 'b', 'c', 'd'];
  await Promise.all([start('early'), publish('late'), ...racing.flatMap((id) => [start(id), publish(id)])]);
  for (const id of ['early', 'late', ...racing]) {
    expect(await workflows.handle(job, id).result()).toEqual([`${id} 1`, `${id} 2`]);
  }
});

for (const idReuse of ['never', 'after-end'] as const) {
  onEveryStore(`with idReuse "${idReuse}", a signal that arrives during the last write is collected`, async (fleet) => {
    const batches: unknown[] = [];
    const job = defineWorkflow({
      name: 'job',
      version: 1,
      input: z.null(),
      idReuse,
      async run(flow) {
        const batch = await flow.collect('item', { quietMs: 10 });
        await flow.step('work', () => batches.push(batch));
      },
    });
    const inner = fleet.newStore();
    const late = ['late'];
    const store = storeWith(inner, {
      async write(key, write) {
        if (write.change.status === 'completed' && late.length > 0) {
          await workflows.signal(job, 'a', 'item', late.pop());
        }
        return inner.write(key, write);
      },
    });
    const { workflows } = await fleet.worker([job], { store });
    await workflows.signalWithStart(job, { id: 'a', input: null, signal: 'item', payload: 'first' });
    await eventually(() => batches).toEqual([['first'], ['late']]);
  });
}
