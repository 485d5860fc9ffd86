// Repairs of workflows that take several replays, are interrupted, or meet other traffic.
import { hours, minutes, seconds, skip, topic } from 'pulsework';
import { Messages } from 'pulsework/operations';
import { memoryWorkflowStore, signalOn, startOn, type WorkflowStore } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { markUnreadable, texts } from './messages-kit.js';
import {
  PRICING,
  SIGNALS,
  STARTS,
  bill,
  bills,
  counts,
  idOf,
  orders,
  outdated,
  payments,
  shop,
  waitsForever,
  type Setup,
} from './replay-shop.js';

const START_OF_TIME = { since: new Date(0) };

describe('a trigger whose topic has starts and signals', () => {
  const refund = (id: string) => bill(id, -1);
  const mixed: Setup = {
    run: (flow) => flow.signal('refunded'),
    workflow: {
      triggers: [
        startOn(bills, { id: ({ payload }) => (payload.cents < 0 ? skip('a refund') : payload.id) }),
        signalOn(bills, {
          signal: 'refunded',
          id: ({ payload }) => (payload.cents < 0 ? payload.id : skip('no refund')),
        }),
      ],
    },
  };

  it('replaces the run, and leaves its signal to a second replay', async () => {
    const { fleet, publish, replay } = await outdated(mixed);
    await publish(bills, refund('a'));

    expect(await replay(STARTS)).toMatchObject({
      selected: 1,
      isComplete: true,
      workflows: counts(0, 1, 1, 1),
      nextCommands: texts(/:bills --since \S+ --again --newest --replay-id fix$/),
    });
    expect(await replay(STARTS)).toMatchObject({ selected: 1, nextCommands: [] });
    expect(await fleet.workflows.describe('pay', 'a')).toMatchObject({ status: 'completed', input: bill('a') });
  });

  it('needs no second replay without "newest"', async () => {
    const { publish, replay } = await shop(mixed);
    await publish(bills, bill('a'), refund('a'));

    expect(await replay({ ...STARTS, newest: false })).toMatchObject({ completed: 2, nextCommands: [] });
  });

  it('asks for no other replay id although a signal belongs to a run that is kept', async () => {
    const { publish, replay } = await shop(mixed);
    await publish(bills, bill('a'), refund('a'));

    expect(await replay(STARTS)).toMatchObject({
      selected: 0,
      notes: texts(/^Kept 1 run/, /^No message ran\.$/),
      workflows: counts(0, 0, 1),
    });
  });
});

describe('a replay to a signal trigger with "newest"', () => {
  it('says only that nothing ran if the range has no signal', async () => {
    const { replay } = await shop();

    expect(await replay(SIGNALS)).toMatchObject({ isComplete: false, notes: ['No message ran.'] });
  });

  it('sends no signal that came after the run was replaced, and suggests no other signal trigger', async () => {
    const signals = [payments, topic('refunds', { payload: z.any() })].map((source) =>
      signalOn(source as typeof payments, { signal: source.name, id: idOf }),
    );
    const { publish, replay } = await outdated({ workflow: { triggers: [startOn(bills, { id: idOf }), ...signals] } });
    await replay(STARTS);
    await publish(payments, bill('a'));

    expect(await replay(SIGNALS)).toMatchObject({
      scanned: 1,
      selected: 0,
      notes: ['No message ran.'],
      nextCommands: [],
    });
  });
});

describe('a replay to a start trigger', () => {
  it('does not count a message that the trigger ignores as a start', async () => {
    const { publish, replay } = await shop();
    await publish(bills, bill('ignored'));

    expect((await replay(STARTS)).workflows).toEqual(counts(0, 0, 0));
  });

  it('skips a message for which the trigger throws', async () => {
    const id = (): string => {
      throw new Error('no id');
    };
    const { publish, replay } = await shop({ workflow: { triggers: [startOn(bills, { id })] } });
    await publish(bills, bill('a'));

    expect(await replay(STARTS)).toMatchObject({ skipped: 1, notes: texts(/that the trigger cannot read/) });
  });

  it('skips a message that the client cannot read, and keeps the run of an earlier one', async () => {
    const { fleet, publish } = await shop();
    await publish(bills, bill('a'), bill('a', 999));

    const result = await fleet.operate((config, transport) => {
      markUnreadable(transport, JSON.stringify(bill('a', 999)));
      return new Messages({ ...config, transport }).replay({ ...STARTS, ...START_OF_TIME });
    });

    expect(result).toMatchObject({ skipped: 1, isComplete: false, workflows: counts(0, 0, 1) });
  });

  it('replaces no run twice if it is repeated with the same id', async () => {
    const { publish, replay } = await shop();
    const options = { ...STARTS, newest: false };
    await publish(bills, bill('a'));
    await replay(options);

    expect((await replay({ ...options, dryRun: true })).workflows).toEqual(counts(0, 0, 1));
    expect(await replay(options)).toMatchObject({ workflows: counts(0, 0, 1), nextCommands: [] });
  });

  it('names an unfinished run in a dry run without "newest"', async () => {
    const { publish, replay } = await shop({ run: waitsForever });
    await publish(bills, bill('a'));

    const { notes } = await replay({ ...STARTS, newest: false, dryRun: true });

    expect(notes).toEqual(texts(/ is ordered, /, /^Would keep 1 unfinished run of pay\./));
  });

  it('cancels no run that has ended', async () => {
    const { replay } = await outdated();

    expect((await replay({ ...STARTS, replace: true })).notes).toEqual(texts(/^Replaced 1 run/, /different input/));
  });

  it('keeps a paused run that its cancellation does not end, and says why', async () => {
    const { fleet, replay } = await outdated({ run: waitsForever });
    await fleet.workflows.pause('pay', 'a');

    expect((await replay({ ...STARTS, replace: true })).notes).toContain(
      'Kept 1 unfinished run of pay. A cancelled run must end before it is replaced, so check for paused, blocked and stuck runs.',
    );
  });

  it('keeps a run that is cleaning up after its timeout, and replaces the others', async () => {
    const { fleet, publish, replay } = await shop({
      run: (flow) =>
        waitsForever(flow).catch(async (error: unknown) => {
          if (flow.id === 'b') await flow.sleep('before the refund', hours(1));
          throw error;
        }),
      workflow: { timeoutMs: hours(1) },
    });
    await fleet.workflows.start('pay', { id: 'b', input: bill('b', 999) });
    await fleet.advanceBy(minutes(61));
    for (const id of ['a', 'c']) await fleet.workflows.start('pay', { id, input: bill(id, 999) });
    await publish(bills, bill('a'), bill('b'), bill('c'));

    const { notes } = await replay({ ...STARTS, replace: true });

    expect(notes).toContainEqual(expect.stringMatching(/^Kept 1 unfinished run of pay/));
    const runs = await Promise.all(['a', 'b', 'c'].map((id) => fleet.workflows.describe('pay', id)));
    expect(runs).toMatchObject([bill('a'), bill('b', 999), bill('c')].map((input) => ({ status: 'running', input })));
  });

  it('cancels no run whose start is before the position from which it continues', async () => {
    const { fleet, publish, replay } = await shop({ run: waitsForever });
    for (const id of ['a', 'b']) await fleet.workflows.start('pay', { id, input: bill(id, 999) });
    await publish(bills, bill('a'), bill('b'));
    const stop = new AbortController();
    const onProgress = ({ scanned }: { readonly scanned: number }): void => {
      if (scanned === 2) stop.abort();
    };
    const { position } = await replay({ ...STARTS, signal: stop.signal, onProgress });

    await replay({ ...STARTS, replace: true, from: position });

    expect(await fleet.workflows.describe('pay', 'a')).toMatchObject({ status: 'running', input: bill('a', 999) });
  });

  it.each([
    [0, 1],
    [-1, 0],
  ])('whose range ends %i ms after a run began replaces %i run', async (offsetMs, selected) => {
    const { fleet, publish, replay } = await shop();
    await publish(bills, bill('a'));
    await fleet.workflows.handle('pay', 'a').delete();
    await fleet.workflows.start('pay', { id: 'a', input: bill('a', 999) });
    const { createdMs } = await fleet.operate(
      async ({ workflows }) => (await workflows!.store.get({ name: 'pay', id: 'a' }))!,
    );

    const result = await replay({ ...STARTS, dryRun: true, until: new Date(createdMs + offsetMs) });

    expect([result.selected, result.skipped]).toEqual([selected, 1 - selected]);
  });

  it('names at most 20 changed fields, and counts every run for each of them', async () => {
    const { fleet, publish, replay } = await shop({ workflow: { input: z.any() } });
    const fields = Object.fromEntries(Array.from({ length: 21 }, (_, n) => [`field${n}`, n]));
    for (const id of ['a', 'b']) await fleet.workflows.start('pay', { id, input: { ...bill(id), ...fields } });
    await publish(bills, bill('a'), bill('b'));

    expect((await replay({ ...STARTS, dryRun: true })).notes.slice(1)).toEqual(
      Object.keys(fields)
        .slice(0, 20)
        .map((field) => `This includes 2 runs of pay with a different input.${field}.`),
    );
  });

  it('suggests no signals if it continues a replay without "again"', async () => {
    const { publish, replay } = await shop();
    await publish(bills, bill('a'));
    const options = { handler: STARTS.handler };
    const { position } = await replay({ ...options, signal: AbortSignal.abort() });

    expect((await replay({ ...options, from: position })).nextCommands).toEqual([]);
  });

  async function dryRunWith(store: WorkflowStore) {
    const { fleet, publish } = await shop();
    await publish(bills, bill('a'));
    return fleet.operate((config, transport) => {
      const messages = new Messages({ ...config, workflows: { ...config.workflows!, store }, transport });
      return messages.replay({ ...STARTS, ...START_OF_TIME, dryRun: true });
    });
  }

  it("is rejected if the workflow store is in a worker's memory", async () => {
    await expect(dryRunWith(memoryWorkflowStore())).rejects.toThrow('so a replay cannot reach it');
  });

  it('would start every run if the store has no tables yet', async () => {
    const store = Object.assign(memoryWorkflowStore(), { name: 'new', openReadOnly: async () => undefined });

    expect((await dryRunWith(store)).workflows).toEqual(counts(1, 0, 0));
  });
});

describe('a replay to a handler that feeds a trigger', () => {
  it('suggests only its own continuation if it is interrupted', async () => {
    const { replay } = await shop();

    expect(await replay({ ...PRICING, signal: AbortSignal.abort() })).toMatchObject({
      notes: texts(/^pricing feeds the trigger/, /^The operation was stopped/),
      nextCommands: texts(/--handler pricing .* --from /),
    });
  });

  it.each([
    ['is the first', {}, []],
    ['may be repeated with "again"', { again: true }, [/:bills/]],
    ['continues another one', { continues: true }, [/:bills/]],
  ])('suggests the trigger after an empty range only if outputs may exist: it %s', async (_, kind, next) => {
    const { replay } = await shop();
    const { position } = await replay({ handler: 'pricing', signal: AbortSignal.abort() });

    const result = await replay({
      handler: 'pricing',
      again: 'again' in kind,
      from: 'continues' in kind ? position : undefined,
    });

    expect(result.nextCommands).toEqual(texts(...next));
  });

  it.each([
    [true, counts(0, 1, 0), []],
    [false, counts(0, 0, 1), [/:bills --since \S+ --again --newest /]],
  ])('counts what idReuse will do before a worker has read the start ("again": %s)', async (again, workflows, next) => {
    const { fleet, price, publish, replay } = await shop({ idReuse: 'after-end' });
    await fleet.workflows.start('pay', { id: 'a', input: bill('a', 999) });
    price.cents = undefined;
    await publish(orders, 'a');
    price.cents = 100;
    await fleet.scale(0);

    expect(await replay({ ...PRICING, again })).toMatchObject({ workflows, nextCommands: texts(...next) });
  });

  it.each([
    ['another producer', false, 'billing/discounts/0'],
    ['the workers', true, 'order-2/pricing/0'],
  ])('does not count a start that %s sent meanwhile', async (_, again, messageId) => {
    const { fleet, publish, replay } = await shop();
    await publish(orders, 'a');
    const message = {
      payload: Buffer.from(JSON.stringify(bill('b'))),
      properties: { 'pulsework-message-id': messageId },
    };

    const result = await replay({ ...PRICING, again, onProgress: () => void fleet.broker.publish('bills', message) });
    await fleet.advanceBy(seconds(1));

    expect(result.workflows).toEqual(counts(0, 0, 1));
    expect(await fleet.workflows.describe('pay', 'b')).toMatchObject({ status: 'completed' });
  });
});
