// Without `again`, a replay runs only the messages for which it can rule out a second effect.
import { days, defineHandler, hours, idempotent, memoryIdempotencyStore, seconds, success, topic } from 'pulsework';
import { Messages } from 'pulsework/operations';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { messagesOf, texts } from './messages-kit.js';
import { bill, bills, payments, shop } from './replay-shop.js';

const orders = topic<string>('orders');
const ALL = { handler: 'bill', since: new Date(0) };

async function billing(options: { readonly ttlMs?: number } = {}) {
  const { ttlMs } = options;
  const charges: string[] = [];
  const bank = { answer: (): Promise<unknown> => Promise.resolve() };
  const key = ({ payload }: { readonly payload: string }) => payload;
  const handler = defineHandler({
    name: 'bill',
    source: orders,
    subscription: 'bill',
    ...(ttlMs !== undefined && {
      idempotent: idempotent({ key, scope: 'once', store: memoryIdempotencyStore(), ttlMs }),
    }),
    handle: ({ payload }) => bank.answer().then(() => (charges.push(payload), success())),
  });
  const kit = await messagesOf({ handlers: [handler] });
  await kit.fleet.publish(orders, 'a');
  await kit.fleet.advanceBy(seconds(1));
  return { ...kit, handler, charges, bank };
}

it('a message that is older than ttlMs runs only with again', async () => {
  const { fleet, replay, charges } = await billing({ ttlMs: hours(1) });
  await fleet.advanceBy(hours(1));
  await fleet.publish(orders, 'b');

  expect(await replay({ handler: 'bill' })).toMatchObject({
    skipped: 1,
    suppressed: 1,
    isComplete: false,
    notes: texts(/older than "ttlMs"/, /already recorded/),
  });
  expect(charges).toEqual(['a', 'b']);

  await replay({ handler: 'bill', again: true });
  expect(charges).toEqual(['a', 'b', 'a', 'b']);
});

it('a replay that cannot read the acknowledgements runs only with again', async () => {
  const { fleet, charges } = await billing();
  const replay = (again: boolean) =>
    fleet.operate((config, transport) => {
      // Like Pulsar without an admin address, this transport cannot ask for the cursors.
      const blind = new Proxy(transport, {
        get(target, name) {
          const member: unknown = name === 'broker' ? undefined : Reflect.get(target, name);
          return typeof member === 'function' ? (member.bind(target) as unknown) : member;
        },
      });
      return new Messages({ ...config, transport: blind }).replay({ ...ALL, again });
    });

  await expect(replay(false)).rejects.toThrow(/nothing was replayed.*PULSAR_ADMIN_URL/);
  expect(charges).toEqual(['a']);

  await replay(true);
  expect(charges).toEqual(['a', 'a']);
});

it('a message that a new subscription will receive runs only with again', async () => {
  const { replay, charges } = await billing();
  const audit = defineHandler({
    name: 'audit',
    source: orders,
    subscription: 'audit',
    handle: () => (charges.push('audit'), success()),
  });

  expect(await replay({ handler: 'audit' }, { handlers: [audit] })).toMatchObject({ skipped: 1, isComplete: false });
  expect(charges).toEqual(['a']);
});

it.each([false, true])('a second replay is refused while the first runs (again: %s)', async (again) => {
  const { fleet, use, replay, charges, bank } = await billing();
  bank.answer = () => new Promise((resolve) => fleet.clock.setTimer(seconds(10), () => resolve(null)));

  const results = await use((messages) => Promise.allSettled([1, 2].map(() => messages.replay({ ...ALL, again }))));

  expect(results).toMatchObject([
    { value: { completed: 1 } },
    { reason: { code: 'ILLEGAL_STATE', message: expect.stringContaining('another replay to bill is running') } },
  ]);
  expect(charges).toEqual(['a', 'a']);
  expect(await replay({ handler: 'bill', again })).toMatchObject({ completed: 1 });
});

it('a replay with again is incomplete if it runs nothing', async () => {
  const { replay, charges } = await billing({ ttlMs: days(1) });
  const repair = { handler: 'bill', again: true, replayId: 'fix-1' };

  expect(await replay(repair)).toMatchObject({ completed: 1, isComplete: true });
  expect(await replay(repair)).toMatchObject({ isComplete: false, notes: texts(/No message ran.*needs another/) });
  expect(await replay({ ...repair, key: 'typo' })).toMatchObject({ isComplete: false, notes: ['No message ran.'] });
  expect(charges).toEqual(['a', 'a']);
});

describe('a replay to a trigger', () => {
  const STARTS = { handler: 'pulsework-workflow-pay:bills' };

  it.each(['delete', 'purge'] as const)('leaves out a workflow after its %s, unless again is set', async (removal) => {
    const { fleet, replay, publish } = await shop();
    await publish(bills, bill('ann'));
    await publish(payments, bill('ann'));
    await fleet.run<unknown>(fleet.workflows[removal]('pay', 'ann'));

    for (const options of [STARTS, { ...STARTS, newest: true }, { handler: 'pulsework-workflow-pay:payments' }]) {
      expect(await replay(options)).toMatchObject({ selected: 0, isComplete: false });
    }
    expect((await replay(STARTS)).notes).toEqual(texts(/is ordered/, /a workflow that was deleted/));
    expect(await fleet.workflows.describe('pay', 'ann')).toBeUndefined();

    await replay({ ...STARTS, again: true });
    expect(await fleet.workflows.describe('pay', 'ann')).toMatchObject({ status: 'completed' });
  });

  it('leaves out a workflow that two callers have deleted at once', async () => {
    const { fleet, replay, publish } = await shop();
    await publish(bills, bill('ann'));

    const answers = await fleet.run(Promise.all([1, 2].map(() => fleet.workflows.delete('pay', 'ann'))));

    expect(answers.filter(Boolean)).toHaveLength(1);
    expect(await replay(STARTS)).toMatchObject({ selected: 0, skipped: 1 });
  });

  it('takes a message that came after the deletion', async () => {
    const { fleet, replay, publish } = await shop();
    await publish(bills, bill('ann'));
    await fleet.run(fleet.workflows.delete('pay', 'ann'));
    await fleet.advanceBy(seconds(1));
    await publish(bills, bill('ann', 200));

    expect(await replay({ ...STARTS, dryRun: true })).toMatchObject({ selected: 1, skipped: 1 });
  });

  it('leaves out a start that is older than retentionMs', async () => {
    const { fleet, replay, publish } = await shop({ retentionMs: hours(1) });
    await publish(bills, bill('ann'));
    await fleet.advanceBy(hours(3));

    expect(await replay(STARTS)).toMatchObject({ selected: 0, notes: texts(/is ordered/, /older than "retentionMs"/) });
    expect(await fleet.workflows.describe('pay', 'ann')).toBeUndefined();
  });
});

it('a replay of the events of a workflow type leaves out a deleted workflow', async () => {
  const { fleet, replay } = await shop();
  await fleet.publish(
    topic('pulsework-workflow-pay'),
    { v: 1, kind: 'start', id: 'ann', input: bill('ann') },
    { key: 'ann' },
  );
  await fleet.advanceBy(seconds(1));
  expect(await fleet.run(fleet.workflows.delete('pay', 'ann'))).toBe(true);

  expect(await replay({ handler: 'pulsework-workflow-pay' })).toMatchObject({ skipped: 1, isComplete: false });
  expect(await fleet.workflows.describe('pay', 'ann')).toBeUndefined();
});

it('the record of a deletion does not have the id, and is purged after retentionMs', async () => {
  const store = memoryWorkflowStore();
  const { fleet, publish } = await shop({ retentionMs: hours(1), store });
  await publish(bills, bill('ann@example.com'));
  await fleet.run(fleet.workflows.delete('pay', 'ann@example.com'));
  const tombstones = () => store.list({ name: 'pulsework/deleted/pay', limit: 10 });

  expect(await tombstones()).toHaveLength(1);
  expect(JSON.stringify(await tombstones())).not.toContain('ann@');
  await fleet.advanceBy(hours(3));
  expect(await tombstones()).toEqual([]);
});
