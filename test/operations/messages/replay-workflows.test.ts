// What a replay reports about the workflows behind its handler, and which commands it suggests. Each case lists all notes.
import { seconds, topic } from 'pulsework';
import { DeadLetters, Messages, type ReplayProgress } from 'pulsework/operations';
import { defineWorkflow, memoryWorkflowStore, startOn } from 'pulsework/workflow';
import { describe, expect, it, vi } from 'vitest';
import { running } from '../../stories/support/story.js';
import { messagesOf, texts } from './messages-kit.js';
import {
  Bill,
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

describe('a replay to a handler that feeds a trigger', () => {
  const feeds = /^pricing feeds the trigger "pay, from bills" \S+ Existing workflows keep their old input [^.]*\.$/;
  const uncounted = /^Not every start of pay may be counted/;
  const toTrigger = /--handler pulsework-workflow-pay:bills --since \S+ --again --newest --replay-id fix$/;

  it.each<[string, Setup, boolean, RegExp[]]>([
    ['a start trigger', {}, true, [feeds]],
    ['a workflow with idReuse', { idReuse: 'after-end' }, true, [/\)\. Because of "idReuse", each output can replace/]],
    ['a workflow with idReuse, without "again"', { idReuse: 'after-end' }, false, [feeds]],
    [
      'a signal trigger',
      { output: payments },
      true,
      [/\)\. Its workflows can receive each output as a further signal\.$/],
    ],
    [
      'a signal trigger, without "again"',
      { output: payments },
      false,
      [/^pricing feeds the trigger "pay, from payments" \S+$/],
    ],
    [
      'every other trigger, without "publishes"',
      { declaresOutput: false },
      true,
      [/^pricing declares no "publishes", and may feed .*bills/, /payments/],
    ],
  ])('names %s in a dry run', async (_, setup, again, notes) => {
    const { publish, replay } = await shop(setup);
    await publish(orders, 'a');

    expect((await replay({ ...PRICING, again, dryRun: true })).notes).toEqual(texts(...notes));
  });

  it.each<[string, Setup, number | undefined, number | undefined, object | undefined, RegExp[], RegExp[]]>([
    ['repeats its output', {}, 100, 100, counts(0, 0, 1), [], []],
    ['corrects its output', {}, 999, 100, counts(0, 0, 1), [/not corrected yet: .* ignores 1 start/], [toTrigger]],
    ['publishes for the first time', {}, undefined, 100, counts(1, 0, 0), [], []],
    ['replaces an ended run', { idReuse: 'after-end' }, 999, 100, counts(0, 1, 0), [/Because of "idReuse"/], []],
    ['publishes nothing', {}, 100, undefined, undefined, [feeds, uncounted], [toTrigger]],
    ['has an outbox', { hasOutbox: true }, 100, 100, counts(0, 0, 1), [feeds, uncounted], [toTrigger]],
    ['sends only signals', { output: payments }, 100, 100, undefined, [/as a further signal/], []],
    ['sends no signal', { output: payments }, 100, undefined, undefined, [/as a further signal/], []],
    ['also signals the run', { signalsOnBills: true }, 100, 100, counts(0, 0, 1), [], []],
    [
      'declares and publishes nothing',
      { declaresOutput: false },
      100,
      undefined,
      undefined,
      [/bills/, uncounted, /payments/],
      [],
    ],
    [
      'declares nothing, and has an outbox',
      { declaresOutput: false, hasOutbox: true },
      100,
      100,
      counts(0, 0, 1),
      [/bills/, uncounted, /payments/],
      [toTrigger],
    ],
    [
      'corrects the input of an unfinished run',
      { run: waitsForever },
      999,
      100,
      counts(0, 0, 1),
      [/not corrected yet/],
      [/--newest --replace /],
    ],
  ])('is reported if the handler %s', async (_, setup, before, after, ...[workflows, notes, next]) => {
    const { price, publish, replay } = await shop(setup);
    price.cents = before;
    await publish(orders, 'a');
    price.cents = after;

    const result = await replay(PRICING);

    expect([result.workflows, result.notes, result.nextCommands]).toEqual([workflows, texts(...notes), texts(...next)]);
  });

  it.each([
    [100, counts(0, 0, 1)],
    [undefined, counts(1, 0, 0)],
  ])('without "again" counts a start as new only if the first run sent none (%s cents)', async (before, workflows) => {
    const { price, publish, replay } = await shop({ idReuse: 'after-end' });
    price.cents = before;
    await publish(orders, 'a');
    price.cents = 100;

    expect((await replay({ handler: 'pricing' })).workflows).toEqual(workflows);
  });

  it('suggests no key for the trigger if the outputs for its key have different keys', async () => {
    const { price, publish, replay } = await shop();
    await publish(orders, 'a', 'b');
    price.cents = 90;

    expect((await replay({ ...PRICING, key: 'k' })).nextCommands).toEqual(texts(toTrigger));
  });

  it('suggests the key for the trigger if all outputs for its key share one', async () => {
    const { price, publish, replay } = await shop();
    await publish(orders, 'a', 'a');
    price.cents = 90;

    expect((await replay({ ...PRICING, key: 'k' })).nextCommands).toEqual(texts(/:bills .* --key a /));
  });

  it('replays several keys, and suggests the keys of their outputs for the trigger', async () => {
    const { price, publish, replay } = await shop();
    await publish(orders, 'a', 'b');
    price.cents = 90;

    expect(await replay({ ...PRICING, keys: ['k', 'other'] })).toMatchObject({
      completed: 2,
      nextCommands: texts(/:bills .* --key a --key b /),
    });
    expect(await replay({ ...PRICING, keys: ['other', 'unknown'] })).toMatchObject({ selected: 0 });
  });

  it.each([
    { name: 'all selected keys, if its outputs keep them', ids: ['a', 'b'], flags: ['--key a', '--key b'] },
    { name: 'no key, if its outputs have other keys', ids: ['c', 'd'], flags: [] },
  ])('a continued replay of several keys suggests $name', async ({ ids, flags }) => {
    const { fleet, price, replay } = await shop();
    await fleet.publish(orders, ids[0]!, { key: 'a' });
    await fleet.publish(orders, ids[1]!, { key: 'b' });
    await fleet.advanceBy(seconds(1));
    price.cents = 90;
    const stop = new AbortController();
    const onProgress = ({ scanned }: ReplayProgress): void => {
      if (scanned === 2) stop.abort();
    };
    const options = { ...PRICING, keys: ['a', 'b'] };
    const { position } = await replay({ ...options, signal: stop.signal, onProgress });
    await fleet.advanceBy(seconds(1));

    const { completed, nextCommands } = await replay({ ...options, from: position });

    expect([completed, nextCommands?.map((command) => command.match(/--key \S+/g) ?? [])]).toEqual([1, [flags]]);
  });

  it.each([
    { name: 'an empty list of keys', filter: { keys: [] }, problem: 'one or more' },
    { name: 'an empty key', filter: { keys: ['k', ''] }, problem: 'non-empty' },
    { name: 'a list of keys beside one key', filter: { key: 'k', keys: ['other'] }, problem: 'not both' },
  ])('rejects $name', async ({ filter, problem }) => {
    const { replay } = await shop();

    await expect(replay({ ...PRICING, ...filter })).rejects.toThrow(problem);
  });

  it('counts a start that no worker has read yet as new', async () => {
    const { fleet, price, publish, replay } = await shop();
    price.cents = undefined;
    await publish(orders, 'a');
    price.cents = 100;
    await fleet.scale(0);

    expect(await replay(PRICING)).toMatchObject({ workflows: counts(1, 0, 0), notes: [], nextCommands: [] });
  });

  it("cannot count the workflows in a worker's memory, and says so", async () => {
    const { fleet, publish } = await shop();
    await publish(orders, 'a');
    await fleet.advanceBy(seconds(1));

    const { completed, notes } = await fleet.operate((config, transport) => {
      const workflows = { ...config.workflows!, store: memoryWorkflowStore() };
      return new Messages({ ...config, workflows, transport }).replay({ ...PRICING, since: new Date(0) });
    });

    expect(completed).toBe(1);
    expect(notes.at(-1)).toBe('The effect on workflows is not known: the workflow store is in the memory of a worker');
  });

  it('says that its counts are partial if it continues an interrupted replay', async () => {
    const { publish, replay } = await shop();
    await publish(orders, 'a', 'b');
    const { position } = await replay({ ...PRICING, signal: AbortSignal.abort() });

    const { notes, nextCommands } = await replay({ ...PRICING, from: position });

    expect([notes, nextCommands]).toEqual([texts(feeds, uncounted), texts(toTrigger)]);
  });
});

describe('a replay to a trigger', () => {
  const replaced = /^Replaced 1 run of pay\. A replacement deletes the history/;
  const differs = /^This includes 1 run of pay with a different input\.cents\.$/;

  it.each<[string, Setup, object, object, RegExp[], RegExp[]]>([
    ['replaces an ended run', {}, {}, counts(0, 1, 1), [replaced, differs], []],
    [
      'would replace it',
      {},
      { dryRun: true },
      counts(0, 1, 1),
      [/^Would replace 1 run/, differs],
      [/--again --newest --replay-id fix$/],
    ],
    [
      'keeps it without "again"',
      {},
      { again: false, dryRun: true },
      counts(0, 0, 2),
      [],
      [/--again --newest --replay-id fix$/],
    ],
    [
      'uses the oldest start without "newest"',
      {},
      { newest: false },
      counts(0, 1, 1),
      [/ is ordered, /, replaced, /^If a workflow id has several starts/],
      [/--since \S+ --again --newest$/],
    ],
    [
      'keeps an unfinished run',
      { run: waitsForever },
      {},
      counts(0, 0, 2),
      [/^Skipped .* unfinished/, /^Kept 1 unfinished run of pay\. With "newest" and "replace"/],
      [/--newest --replace --replay-id fix$/],
    ],
    [
      'cancels it with "replace"',
      { run: waitsForever },
      { replace: true },
      counts(0, 1, 1),
      [/^Cancelled 1 unfinished run of pay, with/, replaced, differs],
      [],
    ],
    [
      'would cancel it',
      { run: waitsForever },
      { replace: true, dryRun: true },
      counts(0, 1, 1),
      [/^Would cancel 1 unfinished/, /^Would replace 1 run/, differs],
      [/--replace/],
    ],
    [
      'would replace a run only once without "newest"',
      {},
      { newest: false, dryRun: true },
      counts(0, 1, 1),
      [/ is ordered, /, /^Would replace 1 run/, /^If a workflow id has several starts/],
      [/--again --newest --replay-id fix$/],
    ],
    [
      'keeps a run without "again" and "newest"',
      {},
      { again: false, newest: false },
      counts(0, 0, 2),
      [/ is ordered, /, /^2 did not run, because their work is already recorded/],
      [/--since \S+ --again --newest$/],
    ],
    [
      'would ignore the start of a message that also signals an unfinished run',
      { signalsOnBills: true, run: waitsForever },
      { newest: false, dryRun: true },
      counts(0, 0, 2),
      [/ is ordered, /, /^If a workflow id has several starts/],
      [/--again --newest --replay-id fix$/],
    ],
    [
      'cannot pick the start of a message that also signals',
      { signalsOnBills: true },
      {},
      counts(0, 0, 0),
      [/^Skipped messages that match several triggers/],
      [],
    ],
  ])('%s', async (_, setup, options, ...[workflows, notes, next]) => {
    const { replay } = await outdated(setup);

    const result = await replay({ ...STARTS, ...options });

    expect([result.workflows, result.notes, result.nextCommands]).toEqual([workflows, texts(...notes), texts(...next)]);
  });

  it('keeps a run whose input is the newest, and leaves out a message that it ignores', async () => {
    const { publish, replay } = await shop();
    await publish(bills, bill('a'), bill('ignored'));

    expect(await replay(STARTS)).toMatchObject({
      selected: 0,
      isComplete: false,
      notes: texts(/^Kept 1 run of pay whose input is already the newest\.$/, /^No message ran\.$/),
    });
  });

  it.each([
    [true, [/^Would start 1 run of pay whose id is free/]],
    [false, []],
  ])('starts a deleted workflow again (dry run: %s)', async (dryRun, notes) => {
    const { fleet, publish, replay } = await shop();
    await publish(bills, bill('a'));
    await fleet.workflows.handle('pay', 'a').delete();

    expect(await replay({ ...STARTS, replace: true, dryRun })).toMatchObject({
      workflows: counts(1, 0, 0),
      notes: texts(...notes),
    });
  });

  it.each([
    ['terminate', 'terminated'],
    ['cancel', 'cancelled'],
  ] as const)('warns before it replaces a run that an operator chose to %s', async (verb, status) => {
    const { fleet, replay } = await outdated({ run: waitsForever });
    await fleet.workflows[verb]('pay', 'a');

    expect((await replay({ ...STARTS, dryRun: true })).notes).toContain(
      `This includes 1 run of pay that had been ${status}.`,
    );
  });

  it('replaces a cancelled run although the trigger has dead-lettered the corrected start', async () => {
    const { fleet, publish, replay } = await shop({ run: waitsForever });
    await publish(bills, bill('a', 999));
    await fleet.workflows.cancel('pay', 'a');
    await publish(bills, bill('a'));
    expect(fleet.deadLetters(bills)).toHaveLength(1);

    expect(await replay(STARTS)).toMatchObject({ skipped: 0, isComplete: true, workflows: counts(0, 1, 1) });
    expect(await fleet.workflows.describe('pay', 'a')).toMatchObject({ status: 'running', input: bill('a') });
  });

  it('leaves a dead letter whose redrive does not run the replaced workflow again', async () => {
    let charges = 0;
    const { fleet, publish, replay } = await shop({
      run: (flow) => flow.signal('paid').then(() => flow.step('charge', () => ++charges)),
    });
    await publish(bills, bill('a', 999));
    await fleet.workflows.cancel('pay', 'a');
    await publish(bills, bill('a'));
    await replay(STARTS);
    await publish(payments, bill('a'));

    const redrive = await fleet.operate((config, transport) => new DeadLetters({ ...config, transport }).redrive());
    await fleet.advanceBy(seconds(1));

    expect(redrive).toMatchObject({ completed: 1 });
    expect(await fleet.workflows.describe('pay', 'a')).toMatchObject({ status: 'completed', result: 1 });
  });

  it('skips a dead-lettered start whose message also signals the run', async () => {
    const { fleet, publish, replay } = await shop({ run: waitsForever, signalsOnBills: true });
    await publish(bills, bill('a', 999));
    await fleet.workflows.cancel('pay', 'a');
    await publish(bills, bill('a'));

    const { skipped, notes } = await replay({ ...STARTS, newest: false });

    expect(skipped).toBe(1);
    expect(notes).toContainEqual(expect.stringContaining('have a dead letter'));
  });

  it('cancels nothing in a dry run with "replace"', async () => {
    const { fleet, replay } = await outdated({ run: waitsForever });

    await replay({ ...STARTS, replace: true, dryRun: true });

    expect(await fleet.workflows.describe('pay', 'a')).toMatchObject({ status: 'running', input: bill('a', 999) });
  });

  it('announces each run that it replaces, but none that it starts', async () => {
    const { fleet, publish, replay } = await outdated();
    await publish(bills, bill('b'));
    await fleet.workflows.handle('pay', 'b').delete();
    const announced: unknown[] = [];
    const onProgress = ({ replacing }: ReplayProgress): void => {
      if (replacing) announced.push(replacing);
    };

    expect(await replay({ ...STARTS, onProgress })).toMatchObject({ workflows: counts(1, 1, 1) });
    expect(announced).toEqual([{ name: 'pay', id: 'a' }]);
  });

  it('counts the start of a message that also signals', async () => {
    const { publish, replay } = await shop({ signalsOnBills: true });
    await publish(bills, bill('a'));

    expect((await replay({ ...STARTS, newest: false })).workflows).toMatchObject({ runsReplaced: 1, startsIgnored: 0 });
  });

  it.each([
    [false, /^Replaced 1 run/, []],
    [true, /^Would replace 1 run/, [/--again --newest --replay-id fix$/]],
  ])('does not mention several starts if an outdated run has one (dry run: %s)', async (dryRun, note, next) => {
    const { fleet, publish, replay } = await shop();
    await fleet.workflows.start('pay', { id: 'a', input: bill('a', 999) });
    await publish(bills, bill('a'));

    expect(await replay({ ...STARTS, newest: false, dryRun })).toMatchObject({
      notes: texts(/ is ordered, /, note, differs),
      nextCommands: texts(...next),
    });
  });

  it('suggests no correction if the starts of a run all have its input', async () => {
    const { publish, replay } = await shop();
    await publish(bills, bill('a'), bill('a'));

    expect(await replay({ ...STARTS, newest: false })).toMatchObject({
      notes: texts(/ is ordered, /, replaced),
      nextCommands: [],
    });
  });

  it('sends a signal once, and counts none as an ignored start', async () => {
    const { publish, replay } = await outdated({ run: (flow) => flow.signal('paid') });
    await publish(payments, bill('a'), bill('unknown'));
    await replay(STARTS);

    expect(await replay(SIGNALS)).toMatchObject({ selected: 1, workflows: counts(0, 0, 0) });
    expect(await replay(SIGNALS)).toMatchObject({ selected: 0 });
  });

  it('keeps the end of its range in the command that replaces an unfinished run', async () => {
    const { fleet, replay } = await outdated({ run: waitsForever });
    const until = new Date(fleet.clock.now());

    expect((await replay({ ...STARTS, until })).nextCommands).toEqual([
      expect.stringContaining(`--until ${until.toISOString()}`),
    ]);
  });

  it('reports a message that its schema rejects', async () => {
    const { fleet, replay } = await shop();
    await fleet.publish(topic('bills'), { id: 'a' });

    expect(await replay(STARTS)).toMatchObject({
      skipped: 1,
      notes: texts(/^Skipped messages that the trigger cannot read/),
    });
  });

  it('does not replace a run that the same replay id began', async () => {
    const { publish, replay } = await outdated();
    await replay(STARTS);
    await publish(bills, bill('a', 50));

    expect(await replay(STARTS)).toMatchObject({ skipped: 1, notes: texts(/a run that this replay id began/) });
  });

  it('rejects "replace" without "again"', async () => {
    const { replay } = await shop();

    await expect(replay({ ...STARTS, again: false, replace: true })).rejects.toThrow('"replace" needs "again"');
  });

  it('says who must repeat each signal and update of a replaced run', async () => {
    const { fleet, publish, replay } = await outdated({
      async run(flow) {
        flow.onUpdate('tip', () => 1);
        await flow.signal('paid');
        await flow.signal('shipped');
      },
    });
    await fleet.workflows.update('pay', 'a', 'tip', 1);
    await publish(payments, bill('a'));
    await fleet.workflows.signal('pay', 'a', 'shipped', true);

    const { notes, nextCommands, workflows } = await replay(STARTS);

    expect(workflows).toEqual(counts(0, 1, 1, 3));
    expect(notes.slice(2).toSorted()).toEqual(
      texts(
        /^The new runs lack 1 "tip" update .* Their callers must repeat them\.$/,
        /^The new runs need 1 "paid" signal .* A replay to the trigger "pay, from payments" sends/,
        /^The new runs need 1 "shipped" signal .* "pulsework workflows signal pay ID shipped"\.$/,
      ),
    );
    expect(nextCommands).toEqual(texts(/--handler pulsework-workflow-pay:payments .* --replay-id fix$/));
  });

  it('sends a replaced run only the signals from before its start, and none to an unknown id', async () => {
    const { publish, replay } = await outdated({ run: (flow) => flow.signal('paid') });
    await publish(payments, bill('a'), bill('unknown'));
    await replay(STARTS);
    await publish(payments, bill('a', 1), bill('a', 2));

    expect(await replay({ ...SIGNALS, dryRun: true })).toMatchObject({ scanned: 4, selected: 1, isComplete: true });
  });

  it('suggests the signals again if it continues an interrupted replay', async () => {
    const { replay } = await outdated();
    const options = { ...STARTS, newest: false };
    const { position } = await replay({ ...options, signal: AbortSignal.abort() });

    expect((await replay({ ...options, from: position })).nextCommands).toEqual(texts(/:bills/, /:payments/));
  });
});

describe('a replay that cannot read the workflow store', () => {
  async function withFailingStore() {
    // A replay rejects a store that is called "memory".
    const store = Object.assign(memoryWorkflowStore(), { name: 'shared' });
    const pay = defineWorkflow({
      name: 'pay',
      version: 1,
      input: Bill,
      triggers: [startOn(bills, { id: idOf })],
      run: async () => undefined,
    });
    const kit = await messagesOf(running(pay), store);
    for (const id of ['a', 'b']) await kit.fleet.publish(bills, bill(id));
    await kit.fleet.advanceBy(seconds(1));
    return { ...kit, read: vi.spyOn(store, 'read').mockRejectedValue(new Error('no rights')) };
  }

  it('still selects the messages, but has no counts', async () => {
    const { replay, read } = await withFailingStore();

    const result = await replay({ ...STARTS, newest: false, dryRun: true });

    expect(result).toMatchObject({
      selected: 2,
      notes: texts(/ is ordered, /, /^The effect on workflows is not known: no rights$/),
    });
    expect([result.workflows, read.mock.calls.length]).toEqual([undefined, 1]);
  });

  it('fails with "newest", which selects by the stored runs', async () => {
    const { replay } = await withFailingStore();

    await expect(replay({ ...STARTS, dryRun: true })).rejects.toThrow('no rights');
  });
});
