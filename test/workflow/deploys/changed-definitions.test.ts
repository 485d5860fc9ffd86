// Values, ids and children keep their meaning when definitions change, time passes or the database is restored.
import { days, hours, minutes, topic } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, scheduledTime, startOn, workflowContract } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { performAction } from '../../../src/tools/operations/workflows/actions.js';
import { running, startFleet } from '../../stories/support/story.js';

const job = { name: 'job', version: 1, input: z.unknown() };
const resultOf = (fleet: TestFleet, id = 'a') => fleet.workflows.handle('job', id).result({ timeoutMs: hours(5) });
async function started(release: ReturnType<typeof running>, input: unknown = null) {
  const fleet = await startFleet(release);
  await fleet.workflows.start('job', { id: 'a', input });
  await fleet.settled();
  return fleet;
}

test('an accepted signal keeps its parsed value when a later schema rejects it', async () => {
  const release = (paid: z.ZodType) =>
    running(
      defineWorkflow({
        ...job,
        signals: { paid },
        run: (flow) => flow.sleep('pack', hours(1)).then(() => flow.signal('paid')),
      }),
    );
  const fleet = await started(release(z.string().transform(Number)));
  await fleet.workflows.signal('job', 'a', 'paid', '100');
  await fleet.deploy(release(z.object({ cents: z.number() })));
  expect(await resultOf(fleet)).toBe(100);
});

test('an accepted input leaves the queue of a limit after its check has expired', async () => {
  let isOpen = true;
  const fleet = await started(
    running(
      defineWorkflow({
        ...job,
        input: z.coerce.date().refine(() => isOpen),
        limits: { perKey: { key: (date) => String(date.getTime()), concurrency: 1 }, concurrency: 1 },
        run: (flow, date) => flow.sleep('work', hours(1)).then(() => date.getUTCFullYear()),
      }),
    ),
    '2030-01-01',
  );
  await fleet.workflows.start('job', { id: 'b', input: '2031-01-01' });
  isOpen = false;
  expect(await resultOf(fleet, 'b')).toBe(2031);
});

test('an added default is filled in, and a changed default is not', async () => {
  const release = (input: z.ZodType<{ cents: number; fee?: number | undefined; currency?: string }>) =>
    running(
      defineWorkflow({
        ...job,
        input,
        async run(flow, given) {
          const hadFee = 'fee' in given;
          await flow.sleep('wait', hours(1));
          return { ...given, hadFee };
        },
      }),
    );
  const fleet = await started(release(z.object({ cents: z.number().default(5) })), {});
  await fleet.deploy(
    release(
      z.object({ cents: z.number().default(9), fee: z.number().default(1), currency: z.string().default('EUR') }),
    ),
  );
  expect(await resultOf(fleet)).toEqual({ cents: 5, fee: 1, currency: 'EUR', hadFee: true });
  expect(fleet.logs).toEqual([]);
});

test('a schema hands over constants and services, and keeps the fields of a service out of the history', async () => {
  class Gateway {
    apiKey = 'test-key';
    calls = 0;
  }
  const pro = { cents: 900 };
  const gateway = new Gateway();
  const fleet = await started(
    running(
      defineWorkflow({
        ...job,
        input: z.object({ plan: z.string().transform(() => pro), via: z.string().transform(() => gateway) }),
        waive: ['no-mutation-in-step'],
        async run(flow, { plan, via }) {
          await flow.step('charge', () => ++via.calls);
          await flow.signal('done');
          return [plan === pro, plan.cents, via === gateway];
        },
      }),
    ),
    { plan: 'pro', via: 'card' },
  );
  await fleet.workflows.start('job', { id: 'b', input: { plan: 'pro', via: 'card' } });
  await fleet.workflows.signal('job', 'a', 'done');
  expect(await resultOf(fleet)).toEqual([true, 900, true]);
  expect(JSON.stringify(await fleet.workflows.history('job', 'a'))).not.toContain('test-key');

  pro.cents = 1_000;
  await fleet.workflows.signal('job', 'b', 'done');
  expect(await resultOf(fleet, 'b')).toEqual([false, 900, true]);
  expect(fleet.logs.map(({ fields }) => fields)).toMatchObject([{ field: 'plan' }]);
});

test('the credentials in a plain object stay out of the history, and can be rotated', async () => {
  class Client {
    header = 'test-key-3';
  }
  const gateway = {
    fee: 30,
    apiKey: 'test-key-1',
    auth: { password: 'test-key-2' },
    client: new Client(),
    pay: () => 1,
  };
  const fleet = await started(
    running(
      defineWorkflow({
        ...job,
        input: z.string().transform(() => gateway),
        run: (flow, via) => flow.signal('done').then(() => [via === gateway, via.fee, via.apiKey]),
      }),
    ),
    'card',
  );
  await fleet.workflows.start('job', { id: 'b', input: 'card' });
  await fleet.settled();
  expect(JSON.stringify(await fleet.workflows.history('job', 'a'))).not.toContain('test-key');
  gateway.apiKey = 'rotated';
  await fleet.workflows.signal('job', 'a', 'done');
  expect(await resultOf(fleet)).toEqual([true, 30, 'rotated']);
  gateway.fee = 40;
  await fleet.workflows.signal('job', 'b', 'done');
  expect(await resultOf(fleet, 'b')).toEqual([false, 30, 'rotated']);
});

const charge = () => 1;
const plainGateway = { apiKey: 'test-key', charge };
const classGateway = new (class {
  header = 'test-key';
})();
const lookUp = (service: () => unknown) => z.object({ via: z.string().transform(service) });

async function runWithSchema(input: z.ZodType, via: unknown = 'card') {
  const definition = defineWorkflow({ ...job, input, run: (flow) => flow.signal('done') });
  const fleet = await startFleet(running(definition), { workers: 1 });
  for (const id of ['a', 'b']) await fleet.workflows.start('job', { id, input: { via } });
  await fleet.settled();
  const warnings = fleet.logs.filter(({ message }) => message.includes('may hold a secret'));
  await fleet.restart();
  await fleet.workflows.signal('job', 'a', 'done', 'finished');
  expect(await resultOf(fleet)).toBe('finished');
  return { history: JSON.stringify(await fleet.workflows.history('job', 'a')), warnings };
}

test.each([
  ['beside its name', z.object({ via: z.string() }).transform((input) => ({ ...input, gateway: plainGateway }))],
  ['instead of the whole input', z.object({ via: z.string() }).transform(() => plainGateway)],
  ['inside a new object', lookUp(() => ({ gateway: plainGateway }))],
  ['as a class instance inside a new object', lookUp(() => ({ gateway: classGateway }))],
])('the key of a service that a schema returns %s stays out of the history', async (_, input) => {
  const { history, warnings } = await runWithSchema(input);
  expect(history).not.toContain('test-key');
  expect(warnings).toEqual([]);
});

const shared = (service: object) => lookUp(() => service);

test.each([
  ['a service with a key under another name', shared({ merchant: 'test-key', charge }), 'via.merchant'],
  ['a service that the schema creates', lookUp(() => ({ ...plainGateway })), 'via.apiKey'],
  ['settings with a key', shared({ key: 'test-key', region: 'eu' }), 'via.key via.region'],
  ['the label of a constant', shared({ label: 'test-key', fee: 30 }), 'via.label'],
  ['settings with a password in a URL', shared({ url: 'postgres://app:test-key@127.0.0.1/shop' }), 'via.url'],
  ['a default', z.object({ auth: z.object({ id: z.string() }).default({ id: 'test-key' }) }), 'auth.id'],
])('a worker warns once when the history records %s', async (_, input, fields) => {
  const { history, warnings } = await runWithSchema(input);
  expect(history).toContain('test-key');
  expect(warnings).toMatchObject(
    fields.split(' ').map((field) => ({ level: 'warn', fields: { workflow: 'job', field } })),
  );
  expect(JSON.stringify(warnings)).not.toContain('test-key');
});

test.each([
  ['a constant whose only string was sent', shared({ key: 'card', fee: 30 }), 'card'],
  ['a token that the caller sent', z.object({ via: z.object({ token: z.string().trim() }) }), { token: ' abc ' }],
])('a worker does not take %s for a secret', async (_, input, via) => {
  expect((await runWithSchema(input, via)).warnings).toEqual([]);
});

test('a worker warns when the schema of a signal adds a secret', async () => {
  const signals = { paid: shared({ merchant: 'test-key', charge }) };
  const fleet = await started(
    running(defineWorkflow({ ...job, signals, run: (flow) => flow.signal('paid').then(() => 'paid') })),
  );
  await fleet.workflows.signal('job', 'a', 'paid', { via: 'card' });
  expect(await resultOf(fleet)).toBe('paid');
  expect(fleet.logs[0]?.fields).toMatchObject({ field: 'via.merchant' });
});

test('a client and an operator follow the idReuse option of the worker', async () => {
  const fleet = await startFleet(
    running(defineWorkflow({ ...job, idReuse: 'after-end', run: async (_flow, month) => month })),
  );
  const client = await fleet.connectClient([workflowContract(job)]);
  const seen = [];
  for (const input of ['May', 'June', 'May']) {
    seen.push(await (await client.start('job', { id: 'a', input, eventId: input })).result());
  }
  expect(seen).toEqual(['May', 'June', 'June']);
  await performAction(fleet.workflows, { name: 'job', id: 'a' }, { kind: 'start', input: 'July' });
  expect(await resultOf(fleet)).toBe('July');
});

test('a parent starts the version of a child that accepts its input', async () => {
  const first = defineWorkflow({ name: 'ship', version: 1, input: z.string(), run: async () => 'first' });
  const second = defineWorkflow({ name: 'ship', version: 2, input: z.string().min(5), run: async () => 'second' });
  const parent = defineWorkflow({
    ...job,
    run: (flow) =>
      flow.all([flow.child(first, 'A'), flow.child(first, 'A-100'), flow.child(second, 'A').catch(() => 'rejected')]),
  });
  expect(await resultOf(await started(running(parent, first, second)))).toEqual(['first', 'second', 'rejected']);
});

test('retention keeps a child until its parent has ended', async () => {
  const child = defineWorkflow({ ...job, name: 'child', run: async () => 7 });
  const { workflows } = running(
    child,
    defineWorkflow({
      ...job,
      async run(flow) {
        const handle = await flow.startChild(child, null, { id: 'kept' });
        await flow.signal('ask');
        return handle.result();
      },
    }),
  );
  const release = { workflows: { ...workflows, retentionMs: hours(6) } };
  const fleet = await started(release);
  await fleet.workflows.start(child, { id: 'unrelated', input: null });
  await fleet.advanceBy(days(1));
  expect(await fleet.workflows.list({ name: 'child' })).toMatchObject([{ id: 'kept' }]);
  await fleet.workflows.signal('job', 'a', 'ask');
  expect(await resultOf(fleet)).toBe(7);
  await fleet.advanceBy(hours(3));
  expect(await fleet.workflows.list({ name: 'child' })).toEqual([]);
});

test('a tick or message that runs again on a restored database repeats its keys, unless it is a deliberate rerun', async () => {
  const requests = topic('requests', { payload: z.string() });
  async function keysOfOneNight(namespace: string, earlierStarts: number) {
    const keys = new Map<string, string>();
    const child = defineWorkflow({
      ...job,
      name: 'child',
      run: (flow, id) =>
        flow.run === 1
          ? flow.continueAsNew(id)
          : flow.step('charge', ({ idempotencyKey }) => void keys.set(String(id), idempotencyKey)),
    });
    const billing = defineWorkflow({
      ...job,
      triggers: [startOn(requests, { id: ({ payload }) => payload })],
      run: (flow) => flow.child(child, flow.id.split('@')[0]).then(() => scheduledTime(flow)?.getTime()),
    });
    const fleet = await startFleet({ namespace, ...running(billing, child) }, { workers: 1 });
    await fleet.workflows.schedules.set('job', 'tick', { everyMs: hours(1), input: null });
    // The kit's randomness is seeded, so each night must have drawn a different number of seeds.
    for (let i = 0; i < earlierStarts; i++) await fleet.workflows.start('job', { id: 'caller', input: null });
    await fleet.publish(requests, 'message');
    await fleet.publish(requests, 'redriven', { properties: { 'pulsework-redrives': '1' } });
    await fleet.advanceBy(minutes(61));
    const [tick] = await fleet.workflows.list({ name: 'job', attributes: { 'pulsework.schedule': 'tick' } });
    await fleet.workflows.fork('job', tick?.id ?? '', { id: 'fork', from: 'child' });
    expect(await resultOf(fleet, 'fork')).toBe(tick?.scheduledMs ?? 'a tick');
    return ['tick', 'message', 'redriven', 'fork'].map((cause) => keys.get(cause));
  }
  const first = await keysOfOneNight('public/default', 1);
  const repeats = (keys: unknown[]) => keys.map((key, index) => key === first[index]);
  expect(repeats(await keysOfOneNight('public/default', 2))).toEqual([true, true, false, false]);
  expect(repeats(await keysOfOneNight('public/staging', 3))).toEqual([false, false, false, false]);
});

test.each(['tick', 'message'])('only a copy of the database repeats the uuid that follows a %s', async (cause) => {
  const requests = topic('requests', { payload: z.string() });
  const triggers = cause === 'message' ? [startOn(requests, { id: ({ payload }) => payload })] : [];
  const release = running(defineWorkflow({ ...job, triggers, run: async (flow) => flow.uuid() }));
  async function runOnce(earlierProcesses: number, workflowStore = memoryWorkflowStore()) {
    // Each process of a fleet has its own random values.
    const fleet = await startFleet({ handlers: [] }, { workers: earlierProcesses, workflowStore });
    await fleet.deploy(release, { pauseMs: 0 });
    if (cause === 'tick') await fleet.workflows.schedules.set('job', 'tick', { everyMs: hours(1), input: null });
    await fleet.advanceBy(minutes(1));
    const backup = memoryWorkflowStore();
    await backup.open();
    for (const record of await workflowStore.list({ limit: 100 })) await backup.start(record, record, record.createdMs);
    await fleet.publish(requests, 'a');
    await fleet.advanceBy(hours(1));
    const [run] = await fleet.workflows.list({ name: 'job' });
    return { id: run!.id, uuid: run!.result, backup };
  }
  const { id, uuid, backup } = await runOnce(1);
  const elsewhere = await runOnce(2);
  expect(elsewhere.id).toBe(id);
  expect(elsewhere.uuid).not.toBe(uuid);
  expect(await runOnce(3, backup)).toMatchObject({ id, uuid });
});

test('an invalid or incomplete list of patches is reported', async () => {
  const release = (current: string[], retired: string[]) =>
    running(defineWorkflow({ ...job, patches: { current, retired }, run: async (flow) => flow.patched('price') }));
  await expect(startFleet(release(['price'], ['price']))).rejects.toThrow('cannot be both current and retired');
  await expect(startFleet(release([''], []))).rejects.toThrow(
    '"patches.current" must be an array of non-empty strings',
  );
  const fleet = await started(release([], []));
  expect((await fleet.workflows.describe('job', 'a'))?.error?.message).toContain('add the name to "patches.current"');
});

test('a definition with declared patches resumes after flow.shouldContinue() has become true', async () => {
  const fleet = await started(
    running(
      defineWorkflow({
        ...job,
        patches: { current: [] },
        async run(flow) {
          while (!flow.shouldContinue()) await flow.step('read', () => 'x'.repeat(500_000));
          return flow.signal('done');
        },
      }),
    ),
  );
  await fleet.restart();
  await fleet.workflows.signal('job', 'a', 'done', 'resumed');
  await fleet.advanceBy(minutes(1));
  expect(await fleet.workflows.describe('job', 'a')).toMatchObject({ result: 'resumed', waits: [] });
});
