// The start options on every store, with a codec, and through failures of the store.
import { Runtime, days, defineHandler, seconds, success, topic } from 'pulsework';
import { defineWorkflow, WorkflowClient } from 'pulsework/workflow';
import { embedded } from 'pulsework/embedded';
import { expect } from 'vitest';
import { z } from 'zod';
import { storeWith } from '../../support/workflow/store-with.js';
import { inVirtualTime, type VirtualFleet } from '../../support/workflow/virtual-fleet.js';
import { testCodec } from '../../support/workflow/test-codec.js';

const job = defineWorkflow({
  name: 'job',
  version: 1,
  input: z.string(),
  idReuse: 'after-end',
  run: async (flow, input) => `${input} at ${flow.now().valueOf()}: ${String(await flow.signal('go'))}`,
});
const at = (fleet: VirtualFleet, ms: number) => new Date(fleet.clock.now() + ms);
const REPLACE = { id: 'a', input: 'new', ifRunning: 'replace' } as const;

inVirtualTime('a delayed start receives the signals and the cancellation that came before it', async (fleet) => {
  const workflows = await fleet.worker([job], { scanIntervalMs: days(1) });
  const startAt = at(fleet, days(2));
  await workflows.signal(job, 'a', 'go', 'early');
  await workflows.cancel(job, 'b');
  for (const id of ['a', 'b']) await workflows.start(job, { id, input: id, startAt });
  await fleet.advanceBy(days(2) - 1);
  expect(await workflows.list()).toMatchObject([{ status: 'running' }, { status: 'cancelled' }]);
  await fleet.advanceBy(1);
  expect(await workflows.describe(job, 'a')).toMatchObject({ result: `a at ${+startAt}: early` });
});

inVirtualTime(
  'a replacement keeps its options, and its input is encoded in the store and on the topic',
  async (fleet) => {
    const workflowCodec = testCodec();
    const runtime = await Runtime.start({
      transport: embedded({ broker: fleet.broker }),
      handlers: [],
      workflowCodec,
    });
    const inner = fleet.newStore();
    const written: unknown[] = [];
    let isDown = false;
    const store = storeWith(inner, {
      append: (...args) => (written.push(args), inner.append(...args)),
      restore: (...args) => (written.push(args), inner.restore(...args)),
      get: (key) => (isDown ? ((isDown = false), Promise.reject(new Error('down'))) : inner.get(key)),
    });
    const workflows = await fleet.worker([job], { runtime, store });
    await workflows.start(job, { id: 'a', input: 'old' });
    await fleet.advanceBy(0);
    const published: string[] = [];
    const reader = await fleet.runtime([
      defineHandler({
        name: 'reader',
        source: topic('pulsework-workflow-job'),
        subscription: 'reader',
        handle: ({ payload }) => (published.push(JSON.stringify(payload)), success()),
      }),
    ]);
    isDown = true;
    await workflows.start(job, { ...REPLACE, input: 'SECRET', startAt: at(fleet, seconds(10)), timeoutMs: seconds(5) });
    await fleet.advanceBy(seconds(14));
    expect(await workflows.describe(job, 'a')).toMatchObject({ input: 'SECRET', waits: [{ name: 'go' }] });
    await fleet.advanceBy(seconds(1));
    expect((await workflows.describe(job, 'a'))?.error?.code).toBe('WORKFLOW_TIMED_OUT');
    expect(published.join()).toMatch('"kind":"start"');
    expect(JSON.stringify([written, published])).not.toMatch('SECRET');
    await Promise.all([reader.close(), runtime.close(), fleet.advanceBy(0)]);
  },
);

inVirtualTime('a caller that stops after any write of a replacement leaves both halves or neither', async (fleet) => {
  const workflows = await fleet.worker([job]);
  const outcomes = [];
  for (let writes = 0; writes <= 5; writes++) {
    const id = `after-${writes}`;
    await workflows.start(job, { id, input: 'old' });
    const inner = fleet.newStore();
    let left = writes;
    const untilStop =
      (name: 'append' | 'start') =>
      (...args: unknown[]) =>
        (left-- > 0 ? Reflect.apply(inner[name], inner, args) : new Promise(() => {})) as never;
    const store = storeWith(inner, { append: untilStop('append'), start: untilStop('start') });
    const runtime = await Runtime.start({
      transport: embedded({ broker: fleet.broker }),
      handlers: [],
      callTimeoutMs: days(1),
    });
    const client = await WorkflowClient.connect({ runtime, store, contracts: [job] });
    client.start(job, { ...REPLACE, id }).catch(() => undefined);
    await fleet.advanceBy(seconds(10));
    const { input, status } = (await workflows.describe(job, id))!;
    outcomes.push(`${String(input)} ${status}`);
    await Promise.all([runtime.close(), fleet.advanceBy(0)]);
  }
  expect([...new Set(outcomes)]).toEqual(['old running', 'new running']);
});
