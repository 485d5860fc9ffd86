// What a workflow stores of its values and errors, how records are listed, and how long they are kept.
import { days, hours, poison } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { main } from '../../support/workflow/deploys.js';
import { NO_SCANS, define } from '../../support/workflow/fleet-tools.js';
import { startInKit } from '../../support/workflow/started-in-kit.js';
import { VirtualFleet } from '../../support/workflow/virtual-fleet.js';

it('a class instance is stored as a plain object with its public fields, and an ArrayBuffer keeps its bytes', async () => {
  class Account {
    readonly #pin = 1234;
    readonly owner = 'ann';

    pin(): number {
      return this.#pin;
    }
  }
  const bytes = new Uint8Array([0, 255]).buffer;
  await using run = await startInKit([main((flow) => flow.step('load', () => [new Account(), bytes]))]);

  expect(await run.test.result('main', 'A')).toStrictEqual([{ owner: 'ann' }, bytes]);
});

it('describe(), list() and history() show the stored form of a bigint', async () => {
  await using run = await startInKit([main(async () => 12n)]);
  const stored = { result: { $pulsework: 'bigint', value: '12' } };

  expect(await run.test.result('main', 'A')).toBe(12n);
  expect(await run.test.describe('main', 'A')).toMatchObject(stored);
  expect(await run.test.workflows.list()).toMatchObject([stored]);
  expect((await run.test.history('main', 'A')).record).toMatchObject(stored);
});

it('signal() rejects a function and NaN, and a signal without a payload is received as undefined', async () => {
  await using run = await startInKit([main(async (flow) => ({ isEmpty: (await flow.signal('go')) === undefined }))]);
  for (const payload of [{ refund: () => 1 }, Number.NaN]) {
    await expect(run.test.signal('main', 'A', 'go', payload)).rejects.toMatchObject({ code: 'WORKFLOW_VALUE_INVALID' });
  }
  await run.test.signal('main', 'A', 'go');

  expect(await run.test.result('main', 'A')).toEqual({ isEmpty: true });
});

it("the result of a local step may exceed the broker's message size limit", async () => {
  const size = 6 * 1024 * 1024;
  await using run = await startInKit([main(async (flow) => (await flow.step('load', () => 'x'.repeat(size))).length)]);

  expect(await run.test.result('main', 'A')).toBe(size);
});

it("a step's error is copied as a plain Error, with three nested causes and at most 8 KiB of its stack", async () => {
  const root = ['5', '4', '3', '2', '1'].reduce((cause, message) => new Error(message, { cause }), new Error('6'));
  const error = Object.assign(new RangeError('0', { cause: root }), { stack: 'x'.repeat(20_000) });
  let copy!: Error;
  const code = main((flow) =>
    flow.step('pay', () => poison(error)).catch((failure: unknown) => void (copy = (failure as Error).cause as Error)),
  );
  await using run = await startInKit([code]);
  await run.test.result('main', 'A');
  const messages: string[] = [];
  for (let next: unknown = copy; next instanceof Error; next = next.cause) messages.push(next.message);

  expect([copy.name, copy instanceof RangeError, messages]).toEqual(['RangeError', false, ['0', '1', '2', '3']]);
  expect(copy.stack?.length).toBeGreaterThan(8_000);
  expect(copy.stack?.length).toBeLessThanOrEqual(8_192);
});

it('progress events contain no input, step result, signal payload or workflow result', async () => {
  const code = main(async (flow, input) => [input, await flow.step('load', () => 'secret'), await flow.signal('go')]);
  const run = await startInKit([code]);
  const events = run.test.workflows.events();
  await run.test.start('main', { id: 'B', input: 'secret' });
  await run.test.signal('main', 'B', 'go', 'secret');
  expect(await run.test.result('main', 'B')).toEqual(['secret', 'secret', 'secret']);
  await run.test.close();
  let text = '';
  for await (const event of events) text += JSON.stringify(event);

  expect(text).toContain('"ended"');
  expect(text).not.toContain('secret');
});

it('describe() returns at most 100 pending operations', async () => {
  const code = main((flow) => flow.all(Array.from({ length: 101 }, (_, n) => flow.signal(`part ${n}`))));
  await using run = await startInKit([code]);

  expect((await run.test.describe('main', 'A'))?.waits).toHaveLength(100);
});

it('list() returns the oldest 100 workflows by default, and filters by creation time', async () => {
  await using run = await startInKit([main(async () => undefined)]);
  const firstMs = run.test.clock.now();
  for (let n = 1; n <= 100; n++) {
    await run.test.advanceBy(1);
    await run.test.start('main', { id: String(n), input: null });
  }
  const ids = async (filter = {}) => (await run.test.workflows.list(filter)).map(({ id }) => id);

  expect(await ids()).toEqual(['A', ...Array.from({ length: 99 }, (_, n) => String(n + 1))]);
  expect(await ids({ createdFromMs: firstMs + 3, createdBeforeMs: firstMs + 5 })).toEqual(['3', '4']);
});

it('a finished workflow is kept for 30 days by default', async () => {
  const fleet = new VirtualFleet(memoryWorkflowStore);
  onTestFinished(() => fleet.stopWorkers());
  const job = define('job', async () => 'done');
  const handle = await (await fleet.worker([job], NO_SCANS)).start(job, { id: '1', input: null });
  await fleet.advanceBy(days(30) - hours(1));
  expect((await handle.describe())?.status).toBe('completed');
  await fleet.advanceBy(hours(3));

  expect(await handle.describe()).toBeUndefined();
});

it('start() and signal() send their values as they were at the call, although the caller changes them before it awaits', async () => {
  const echo = defineWorkflow({
    name: 'echo',
    version: 1,
    input: z.object({ count: z.number() }),
    run: async (flow, input) => [input, await flow.signal('next')],
  });
  await using test = await testWorkflow(echo);
  const value = { count: 1 };
  const attributes = { region: 'eu' };
  const starting = test.workflows.start(echo, { id: 'a', input: value, attributes });
  value.count = 2;
  attributes.region = 'us';
  const signalling = test.workflows.signal(echo, 'a', 'next', value);
  value.count = 3;
  await Promise.all([starting, signalling]);

  expect(await test.result(echo, 'a')).toEqual([{ count: 1 }, { count: 2 }]);
  expect(await test.describe(echo, 'a')).toMatchObject({ attributes: { region: 'eu' } });
});

it.each(['never', 'after-end'] as const)(
  'with idReuse "%s", update(), query() and fork() use their arguments as they were at the call',
  async (idReuse) => {
    const Count = z.object({ count: z.number() });
    const echo = defineWorkflow({
      name: 'echo',
      version: 1,
      input: z.null(),
      idReuse,
      updates: { update: { input: Count } },
      queries: { query: { input: Count } },
      async run(flow) {
        flow.onUpdate('update', ({ count }) => count);
        flow.query('query', ({ count }) => count);
        await flow.signal('end');
      },
    });
    await using test = await testWorkflow(echo);
    const handle = await test.start(echo, { id: 'a', input: null });
    const ended = await test.start(echo, { id: 'ended', input: null });
    await test.signal(echo, 'ended', 'end', null);
    await test.result(echo, 'ended');
    const input = { count: 0 };
    const update = { updateId: '' };
    const fork = { id: '', from: 'end' };
    const calls = [1, 2].flatMap((count) => {
      input.count = count;
      update.updateId = `update-${count}`;
      fork.id = `fork-${count}`;
      const forking = ended.fork(fork).then(({ id }) => id);
      return [handle.update('update', input, update), handle.query('query', input), forking];
    });
    await test.advanceBy(5_000);

    expect(await Promise.all(calls)).toEqual([1, 1, 'fork-1', 2, 2, 'fork-2']);
  },
);

it('schedules.set() stores its options as they were at the call', async () => {
  const report = defineWorkflow({ name: 'report', version: 1, input: z.unknown(), run: async () => undefined });
  await using test = await testWorkflow(report);
  const options = { everyMs: 0, input: { count: 0 } };
  await Promise.all(
    [1, 2].map((count) => {
      options.everyMs = hours(count);
      options.input.count = count;
      return test.workflows.schedules.set(report, `schedule-${count}`, options);
    }),
  );

  expect(await test.workflows.schedules.list()).toMatchObject([
    { everyMs: hours(1), input: { count: 1 } },
    { everyMs: hours(2), input: { count: 2 } },
  ]);
});
