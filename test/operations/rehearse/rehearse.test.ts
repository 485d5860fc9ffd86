// Compares the verdict of a rehearsal with what an unsafe deploy then does to a fleet. The stories cover safe deploys.
import {
  aesGcmCodec,
  days,
  defineHandler,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  retryAfter,
  seconds,
  success,
  topic,
  type HandlerOptions,
  type Topic,
} from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { rehearse } from 'pulsework/operations';
import { testFleet, type FleetRelease, type TestFleet } from 'pulsework/testing';
import { defineWorkflow, startOn, type ExtendedFlow, type WorkflowOptions } from 'pulsework/workflow';
import { describe, expect, onTestFinished, test } from 'vitest';
import { z } from 'zod';
import { ids, running } from '../../stories/support/story.js';

async function startFleet(release: FleetRelease) {
  const fleet = await testFleet(release, { workers: 2 });
  onTestFinished(() => fleet.close());
  return fleet;
}

const findingsOf = async (fleet: TestFleet, release: FleetRelease) => (await fleet.operate(rehearse, release)).findings;

/** Also checks that the running release passes. */
async function expectOnlyNewReleaseFails(fleet: TestFleet, before: FleetRelease, after: FleetRelease, text: RegExp) {
  await fleet.settled();
  expect(await fleet.operate(rehearse, before)).toMatchObject({ ok: true });
  const { ok, findings } = await fleet.operate(rehearse, after);
  expect(findings).toContainEqual(
    expect.objectContaining({ status: 'error', message: expect.stringMatching(text), fix: expect.any(String) }),
  );
  expect(ok).toBe(false);
}

const ship = (first: (flow: ExtendedFlow) => unknown, options: Partial<WorkflowOptions> = {}) =>
  defineWorkflow({
    name: 'ship',
    version: 1,
    input: z.unknown(),
    ...options,
    async run(flow: ExtendedFlow) {
      const price = await first(flow);
      await flow.signal('paid');
      return price;
    },
  });
const steps =
  (...names: string[]) =>
  async (flow: ExtendedFlow) => {
    for (const name of names) await flow.step(name, () => 1);
  };
const scanning = running(ship(steps('scan', 'pack')));
const other = defineWorkflow({ name: 'other', version: 1, input: z.unknown(), run: async () => 1 });
const patched = (flow: ExtendedFlow) => steps(...(flow.patched('check') ? ['check'] : []), 'scan', 'pack')(flow);
const current = { patches: { current: ['check'] } };
const withKey = (id: string) => ({
  ...scanning,
  workflowCodec: aesGcmCodec({ keys: { [id]: new Uint8Array(32).fill(id.length) }, encryptWith: id }),
});
const recordOf = async (fleet: TestFleet) => (await fleet.workflows.list({ name: 'ship', limit: 1 }))[0];

describe('waiting runs', () => {
  const buggy = (flow: ExtendedFlow) =>
    steps('scan', 'pack')(flow).then(() => (undefined as never as { id: string }).id);
  const drawing = running(ship((flow) => (Math.random(), steps('scan', 'pack')(flow))));
  const UNSAFE: [string, FleetRelease, RegExp, 'blocked' | 'running', FleetRelease?][] = [
    ['a renamed step', running(ship(steps('extract', 'pack'))), /would block.*"scan".*"extract"/, 'blocked'],
    ['an added step', running(ship(steps('check', 'scan', 'pack'))), /would block/, 'blocked'],
    ['a removed step', running(ship(steps('scan'))), /would block/, 'blocked'],
    ['reordered steps', running(ship(steps('pack', 'scan'))), /would block/, 'blocked'],
    ['a sleep in place of a step', running(ship((flow) => flow.sleep('scan', 1))), /would block/, 'blocked'],
    ['a bug in the finished part', running(ship(buggy)), /would block/, 'blocked'],
    ['a call of Math.random()', drawing, /Math.random/, 'blocked'],
    ['an undeclared patch', running(ship(patched, { patches: {} })), /is not declared/, 'blocked'],
    [
      'a patch that is retired too early',
      running(ship(steps('check', 'scan', 'pack'), { patches: { retired: ['check'] } })),
      /would block/,
      'blocked',
    ],
    ['a removed version', running(ship(steps('scan'), { version: 2 })), /version 1 is gone.* 1 run/, 'running'],
    ['a removed workflow', running(other), /"ship" is gone/, 'running', running(other, ship(steps('scan')))],
    ['a rollback past a patch', scanning, /knows patch "check"/, 'running', running(ship(patched, current))],
    ['a removed encryption key', withKey('newer'), /unreadable/, 'running', withKey('old')],
  ];

  test.each(UNSAFE)(
    'a waiting run is harmed by %s, as predicted',
    async (_, after, text, status, before = scanning) => {
      const fleet = await startFleet(before);
      await fleet.workflows.start('ship', { id: 'a', input: {} });
      await expectOnlyNewReleaseFails(fleet, before, after, text);
      await fleet.deploy(after);
      await fleet.operate(async ({ workflows }) => {
        const event = { kind: 'signal', name: 'paid', eventId: 'paid' } as const;
        await workflows!.store.append({ name: 'ship', id: 'a' }, event, { nowMs: fleet.clock.now(), keepMs: 0 });
      });
      await fleet.advanceBy(seconds(30));
      expect(await fleet.operate(({ workflows }) => workflows!.store.get({ name: 'ship', id: 'a' }))).toMatchObject({
        status,
      });
    },
  );

  test('the fix for a random value puts the correction first, because a patch would keep the call', async () => {
    const corrected = running(ship((flow) => (flow.random(), steps('scan', 'pack')(flow))));
    const fleet = await startFleet(scanning);
    await fleet.workflows.start('ship', { id: 'a', input: {} });
    await fleet.settled();
    const finding = {
      message: expect.stringContaining('use flow.random()'),
      fix: expect.stringMatching(/^make the correction that the error names/),
    };

    expect(await findingsOf(fleet, drawing)).toMatchObject([{ status: 'error', ...finding }]);
    expect(await findingsOf(fleet, corrected)).toEqual([]);

    await fleet.deploy(drawing);
    await fleet.workflows.signal('ship', 'a', 'paid');
    await fleet.advanceBy(seconds(30));
    expect(await findingsOf(fleet, drawing)).toMatchObject([{ status: 'warning', ...finding }]);
  });

  test('a waiting run changes its price after a patch is retired too early, as predicted', async () => {
    const before = running(ship((flow) => (flow.patched('check') ? 200 : 100), current));
    const after = running(ship(() => 200, { patches: { retired: ['check'] } }));
    const fleet = await startFleet(running(ship(() => 100)));
    await fleet.workflows.start('ship', { id: 'a', input: {} });
    await fleet.deploy(before);
    await fleet.workflows.start('ship', { id: 'b', input: {} });
    await expectOnlyNewReleaseFails(fleet, before, after, /is retired, but 1 run passed it unpatched/);
    await fleet.deploy(after);
    await fleet.workflows.signal('ship', 'a', 'paid');
    expect(await fleet.workflows.handle('ship', 'a').result()).toBe(200);
  });

  test('a waiting run keeps a patch needed, until only patched runs are left', async () => {
    const after = running(ship(patched, current));
    const fleet = await startFleet(scanning);
    await fleet.workflows.start('ship', { id: 'a', input: {} });
    await fleet.deploy(after);
    await fleet.workflows.start('ship', { id: 'b', input: {} });
    await fleet.settled();
    expect(await findingsOf(fleet, after)).toMatchObject([{ status: 'info', count: 1, examples: ['a'] }]);
    await fleet.workflows.signal('ship', 'a', 'paid');
    await fleet.advanceBy(seconds(5));
    expect(await findingsOf(fleet, after)).toMatchObject([
      { message: expect.stringMatching(/^no unfinished run needs patch "check"/) },
    ]);
  });

  test('the advice to remove a version leaves room for its failed runs', async () => {
    const first = ship(() => {
      throw new Error('no courier');
    });
    const after = running(first, ship(steps('pack'), { version: 2 }));
    const fleet = await startFleet(running(first));
    await fleet.workflows.start('ship', { id: 'a', input: {} });
    await fleet.deploy(after);
    await fleet.workflows.start('ship', { id: 'b', input: {} });
    await fleet.settled();
    expect(await recordOf(fleet)).toMatchObject({ status: 'failed' });
    expect(await findingsOf(fleet, after)).toMatchObject([
      {
        message: 'no unfinished run or schedule needs "ship" version 1',
        fix: expect.stringContaining('none of its runs will be retried or forked'),
      },
    ]);
  });

  test('a waiting run does not fail a release if it is blocked already, or belongs to another service', async () => {
    const broken = running(ship(steps('extract')));
    const fleet = await startFleet(scanning);
    const waiting = defineWorkflow({ name: 'other', version: 1, input: z.unknown(), run: (flow) => flow.signal('x') });
    await (await fleet.startService(running(waiting))).workflows.start('other', { id: 'o', input: {} });
    await fleet.workflows.start('ship', { id: 'a', input: {} });
    await fleet.deploy(broken);
    await fleet.workflows.signal('ship', 'a', 'paid');
    await fleet.advanceBy(seconds(5));
    expect(await recordOf(fleet)).toMatchObject({ status: 'blocked' });
    expect(await findingsOf(fleet, broken)).toMatchObject([{ status: 'warning', examples: ['a'] }]);
    expect(await findingsOf(fleet, scanning)).toMatchObject([{ status: 'info', examples: ['a'] }]);
  });
});

test('runs are grouped by cause across pages, with redacted ids and causes', async () => {
  const named = (prefix: string) => running(ship((flow) => steps(`${prefix} secret`)(flow)));
  const fleet = await startFleet(named('scan'));
  for (const id of ids('secret', 120)) await fleet.workflows.start('ship', { id, input: {} });
  await fleet.settled();
  const findings = await findingsOf(fleet, { workflows: { ...named('extract').workflows, redact: [/secret/] } });
  expect(findings).toMatchObject([{ count: 120, examples: ids('[redacted]', 5) }]);
  expect(JSON.stringify(findings)).not.toContain('secret');
});

test('a schedule starts no run once its input is rejected, as predicted', async () => {
  const report = (version: number, input: z.ZodType) =>
    running(defineWorkflow({ name: 'ship', version, input, run: async () => 1 }));
  const before = report(1, z.string());
  const after = report(2, z.number());
  const fleet = await startFleet(before);
  await fleet.workflows.schedules.set('ship', 'often', { everyMs: minutes(5), input: 'eu' });
  await expectOnlyNewReleaseFails(fleet, before, after, /1 schedule of workflow "ship" could start no run/);
  await fleet.deploy(after);
  await fleet.advanceBy(minutes(6));
  expect(await recordOf(fleet)).toBeUndefined();
});

const Order = z.object({ id: z.string() });
const Strict = Order.extend({ currency: z.string() });
const ordersOf = (payload: z.ZodType) => topic('orders', { payload });
const avro = (name: string, payload: z.ZodType) =>
  topic(name, { payload, codec: avroCodec(payload, { name: 'Order' }) });
type Settings = HandlerOptions & { name?: string; subscription?: string; source?: Topic<never> };

function shop() {
  const handled: string[] = [];
  const handler = ({ source = ordersOf(Order), ...settings }: Settings = {}) =>
    defineHandler({
      ...{ name: 'charge', subscription: 'billing', source, ...settings },
      handle({ payload, attempt }) {
        const { id } = payload as { id: string };
        if (id === 'retried' && attempt === 1) return retryAfter(minutes(5));
        handled.push(id);
        return success();
      },
    });
  return { handled, handler, release: (settings?: Settings) => ({ handlers: [handler(settings)] }) };
}

describe('messages', () => {
  test.each<[string, string, Settings, RegExp]>([
    ['that waits', 'a required field', { source: ordersOf(Strict) }, /dead-letter 1 of 1 waiting.*currency/],
    ['that waits', 'a size limit', { maxPayloadBytes: 2 }, /1 of 1 waiting.*maxPayloadBytes/],
    [
      'on a retry topic',
      'a required field',
      { source: ordersOf(Strict), retryTopic: true },
      /waiting.*RETRY.*currency/,
    ],
    ['on a removed retry topic', 'a required field', { source: ordersOf(Strict) }, /waiting.*RETRY.*currency/],
    ['like the recent ones', 'a required field', { source: ordersOf(Strict) }, /1 of 1 recent message \(100%\)/],
  ])('a message %s is dead-lettered by %s, as predicted', async (place, _, settings, text) => {
    const { release } = shop();
    const before = release({ retryTopic: place.includes('retry') });
    const fleet = await startFleet(before);
    const isRecent = place.includes('recent');
    await fleet.publish('orders', { id: isRecent ? 'a' : 'retried' });
    await expectOnlyNewReleaseFails(fleet, before, release(settings), text);
    await fleet.deploy(release(settings));
    if (isRecent) await fleet.publish('orders', { id: 'b' });
    await fleet.advanceBy(minutes(6));
    expect(fleet.deadLetters('orders')).toHaveLength(1);
  });

  test('a message that a trigger turns into an invalid input is dead-lettered, as predicted', async () => {
    const triggers = [startOn(topic('orders', { payload: Order }), { id: ({ payload }) => payload.id })];
    const [before, after] = [Order, Strict].map((input) => running(ship(() => 1, { input, triggers })));
    const fleet = await startFleet(before!);
    await fleet.scale(0);
    await fleet.publish('orders', { id: 'a' });
    await expectOnlyNewReleaseFails(fleet, before!, after!, /rejects the event.*currency/);
    await fleet.scale(1, after);
    await fleet.advanceBy(seconds(5));
    expect(fleet.deadLetters('orders')).toHaveLength(1);
  });

  test('a message that the running release has dead-lettered does not fail a rehearsal', async () => {
    const { release } = shop();
    const fleet = await startFleet(release());
    await fleet.publish('orders', 'garbage');
    await fleet.advanceBy(seconds(1));
    expect(await fleet.operate(rehearse)).toMatchObject({ ok: true, checked: { topics: [{ recent: 1 }] } });
  });
});

test.each([
  ['producer', (payload: z.ZodType): Settings => ({ publishes: [avro('receipts', payload)] })],
  ['consumer', (payload: z.ZodType): Settings => ({ source: avro('orders', payload) })],
])('the broker rejects a %s schema with a new required field, as predicted', async (_, using) => {
  const { release } = shop();
  const fleet = await startFleet(release(using(Order)));
  const compatible = release(using(Order.extend({ note: z.string().default('') })));
  await expectOnlyNewReleaseFails(fleet, compatible, release(using(Strict)), /would not start.*currency/);
  await expect(fleet.deploy(release(using(Strict)))).rejects.toThrow(/currency/);
});

describe('handlers', () => {
  test('a handler with a renamed subscription handles old messages again, as predicted', async () => {
    const { release, handled } = shop();
    const after = release({ subscription: 'billing-v2' });
    const fleet = await startFleet(release());
    await fleet.publish('orders', { id: 'a' });
    await expectOnlyNewReleaseFails(fleet, release(), after, /"billing-v2" is new and would process 1 old message/);
    await fleet.deploy(after);
    expect(handled).toEqual(['a', 'a']);
  });

  test.each<[string, Settings, Settings | undefined]>([
    ['a new subscription from the latest message', {}, { subscription: 'billing-v2', initialPosition: 'latest' }],
    ['its removal', {}, undefined],
  ])('a handler loses its backlog through %s, as predicted', async (_, old, changed) => {
    const { handler, handled } = shop();
    const audit = handler({ name: 'audit', source: topic('audits') });
    const before = { handlers: [audit, handler(old)] };
    const after = { handlers: changed ? [audit, handler(changed)] : [audit] };
    const fleet = await startFleet(before);
    await fleet.publish('orders', { id: 'retried' });
    await expectOnlyNewReleaseFails(fleet, before, after, /"billing" on .* would keep a backlog/);
    await fleet.scale(0);
    await fleet.scale(1, after);
    await fleet.advanceBy(minutes(6));
    expect(handled).toEqual([]);
  });

  test.each([true, false])(
    'a handler finishes a removed custom retry topic only if it was recorded (%s), as predicted',
    async (isRecorded) => {
      const { release, handled } = shop();
      const before = release({ retryTopic: 'later' });
      const after = release();
      const fleet = await startFleet(before);
      await fleet.publish('orders', { id: 'retried' });
      await fleet.settled();
      const deleteIndex = () => fleet.broker.deleteTopic('pulsework-index-billing-RETRY', { force: true });
      if (isRecorded) expect(await fleet.operate(rehearse, after)).toMatchObject({ ok: true });
      else {
        deleteIndex();
        await expectOnlyNewReleaseFails(fleet, before, after, /"billing" on .* would keep a backlog/);
      }
      await fleet.scale(0);
      // The old workers have published their record again.
      if (!isRecorded) deleteIndex();
      expect(await fleet.operate(rehearse, after)).toMatchObject({ ok: isRecorded });
      await fleet.scale(1, after);
      await fleet.advanceBy(minutes(6));
      expect(handled).toEqual(isRecorded ? ['retried'] : []);
    },
  );

  test.each([
    ['name', { name: 'collect' }, 'billing/collect', false],
    ['scope', {}, 'payments', true],
  ])('a handler with a new %s runs a duplicate again, as predicted', async (_, settings, newScope, status) => {
    const { release, handled } = shop();
    const store = memoryIdempotencyStore();
    const guarded = (more: Settings, scope = 'billing/charge') => ({
      ...release({ ...more, idempotent: idempotent({ key: () => 'a', store, scope, ttlMs: days(1) }) }),
      status,
    });
    const fleet = await startFleet(guarded({}));
    await fleet.publish('orders', { id: 'a' });
    const keeping = guarded(settings, 'billing/charge');
    await expectOnlyNewReleaseFails(fleet, keeping, guarded(settings, newScope), /scope from "billing\/charge"/);
    await fleet.deploy(guarded(settings, newScope));
    await fleet.publish('orders', { id: 'a' });
    await fleet.settled();
    expect(handled).toEqual(['a', 'a']);
  });
});

test('a database outage fails the rehearsal', async () => {
  const fleet = await startFleet(scanning);
  const end = fleet.isolateDatabase();
  expect(await fleet.operate(rehearse)).toMatchObject({ ok: false, findings: [{ status: 'unchecked' }] });
  end();
});
