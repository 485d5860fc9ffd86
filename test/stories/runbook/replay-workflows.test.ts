// The runbook's repair of a bad release whose outputs have started workflows.
import { memoryIdempotencyStore, seconds, type Plugin } from 'pulsework';
import { Messages, type ReplayOptions } from 'pulsework/operations';
import type { TestFleet } from 'pulsework/testing';
import { Workflow, defineWorkflow, signalOn, startOn, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import {
  RELEASED_AND_SETTLED,
  SETTLED,
  SETTLED_AGAIN,
  chargingService,
  sessions,
  unplugs,
} from '../support/charging.js';
import { orders, placeOrders } from '../support/shop.js';
import { running, startFleet } from '../support/story.js';

const STARTS = { handler: 'pulsework-workflow-settle:priced', newest: true };
const SIGNALS = { handler: 'pulsework-workflow-settle:unplugs', newest: true };
const command = (handler: string, flags: string) =>
  expect.stringMatching(`^pulsework replay --handler ${handler} --since \\S+( --until \\S+)? ${flags}$`) as unknown;

async function replay(fleet: TestFleet, options: Partial<ReplayOptions> = {}) {
  const result = await fleet.operate((config, transport) =>
    new Messages({ ...config, transport }).replay({
      handler: 'pricing',
      since: new Date(0),
      again: true,
      replayId: 'fix',
      ...options,
    }),
  );
  await fleet.advanceBy(seconds(2));
  return { ...result, text: result.notes.join('\n') };
}

/** The bug is fixed when this returns. */
async function badHour({ idReuse, plugins }: { idReuse?: 'after-end'; plugins?: Plugin[] } = {}) {
  const { bugs, bank, pricing, settle } = chargingService(memoryIdempotencyStore(), idReuse);
  const fleet = await startFleet({ handlers: [pricing], plugins, ...running(settle) });
  const unplug = async (...ids: string[]) => {
    for (const id of ids) await fleet.publish(unplugs, id, { key: id });
    await fleet.advanceBy(seconds(2));
  };
  bugs.mispricedIds = new Set(['wrong', 'wrongOpen']);
  for (const id of ['wrong', 'wrongOpen', 'right', 'rightOpen']) {
    await fleet.publish(sessions, { id, customer: '1', cents: 100 }, { key: id });
  }
  await fleet.advanceBy(seconds(2));
  await unplug('wrong', 'right');
  bugs.mispricedIds.clear();
  return { fleet, bank, unplug };
}

const reversing: Plugin = {
  name: 'reversing',
  aroundPublish: ({ topic, message }, next) =>
    next({
      topic,
      message: topic.endsWith('/priced') ? { ...message, payload: message.payload!.toReversed() } : message,
    }),
  onReceive: ({ topic, message }) => (topic.endsWith('/priced') ? message.payload!.toReversed() : undefined),
};

it.each([
  ['plain', []],
  ['encoded', [reversing]],
])('the printed replays correct the wrong workflows and repeat no right one, with %s payloads', async (_, plugins) => {
  const { fleet, bank, unplug } = await badHour({ plugins });

  expect((await replay(fleet, { dryRun: true })).text).toContain('pricing feeds the trigger "settle, from priced"');
  const outputs = await replay(fleet);
  expect(outputs).toMatchObject({ isComplete: true, workflows: { startsIgnored: 4, runsReplaced: 0 } });
  expect(outputs.text).toMatch(/not corrected yet.* 2 starts/);
  expect(outputs.nextCommands).toEqual([command(STARTS.handler, '--again --newest --replace --replay-id fix')]);

  const before = structuredClone(bank);
  const preview = await replay(fleet, { ...STARTS, replace: true, dryRun: true });
  expect(bank).toEqual(before);
  expect(preview.text).toMatch(/Would cancel 1 unfinished run.*Would replace 2 runs.*deletes the history/s);
  const announced: string[] = [];
  const starts = await replay(fleet, {
    ...STARTS,
    replace: true,
    onProgress: ({ replacing }) => {
      if (replacing) announced.push(replacing.id);
    },
  });
  expect(announced).toEqual(['wrong', 'wrongOpen']);
  for (const { workflows, replacedRuns } of [preview, starts]) {
    expect(workflows).toEqual({ runsStarted: 0, runsReplaced: 2, startsIgnored: 6, signalsNeeded: 1 });
    expect(replacedRuns?.map(({ name, id }) => `${name}/${id}`).toSorted()).toEqual([
      'settle/wrong',
      'settle/wrongOpen',
    ]);
  }
  expect(starts.nextCommands).toEqual([command(SIGNALS.handler, '--again --newest --replay-id fix')]);

  await unplug('wrongOpen');
  expect(await replay(fleet, SIGNALS)).toMatchObject({ selected: 1, completed: 1, isComplete: true, nextCommands: [] });
  await unplug('rightOpen');
  for (const repeat of [STARTS, SIGNALS, { ...STARTS, replayId: 'other' }]) {
    expect(await replay(fleet, repeat)).toMatchObject({ selected: 0, skipped: 0, isComplete: false });
  }
  expect(bank).toEqual({ wrong: SETTLED_AGAIN, wrongOpen: RELEASED_AND_SETTLED, right: SETTLED, rightOpen: SETTLED });
});

it('a dry run without "newest" warns that the oldest input counts, and predicts the result', async () => {
  const { fleet } = await badHour();
  await replay(fleet);

  const preview = await replay(fleet, { handler: STARTS.handler, dryRun: true });

  expect(preview.text).toContain('the oldest input counts');
  expect(preview.nextCommands).toEqual([command(STARTS.handler, '--again --newest --replace --replay-id fix')]);
  expect(preview.workflows).toEqual({ runsStarted: 0, runsReplaced: 2, startsIgnored: 6, signalsNeeded: 2 });
  expect((await replay(fleet, { handler: STARTS.handler })).workflows).toEqual(preview.workflows);
});

it('an unfinished run is cancelled only with "replace", and a paused one leaves the replay incomplete', async () => {
  const { fleet, bank } = await badHour();
  await replay(fleet);

  expect(await replay(fleet, STARTS)).toMatchObject({ completed: 1, skipped: 1, isComplete: false });
  await fleet.workflows.pause('settle', 'wrongOpen');
  await fleet.advanceBy(seconds(2));
  expect(await replay(fleet, { ...STARTS, replace: true })).toMatchObject({ skipped: 1, isComplete: false });
  expect(bank['wrongOpen']).toEqual(['hold 999']);

  await fleet.workflows.unpause('settle', 'wrongOpen');
  expect(await replay(fleet, { ...STARTS, replace: true })).toMatchObject({ completed: 1, isComplete: true });
  expect(bank['wrongOpen']).toEqual(['hold 999', 'release 999', 'hold 100']);
  expect(await replay(fleet, { ...SIGNALS, replayId: 'typo' })).toMatchObject({ selected: 0, isComplete: false });
});

it('a handler replay warns of "idReuse", and counts the runs that its outputs replace', async () => {
  const { fleet } = await badHour({ idReuse: 'after-end' });

  expect((await replay(fleet, { dryRun: true })).text).toContain('each output can replace an ended run');
  expect((await replay(fleet)).workflows).toMatchObject({ runsReplaced: 2, startsIgnored: 2 });
});

it('"newest" keeps a run that has continued as new, unless its starts differ', async () => {
  const began: string[] = [];
  @Workflow('plan', {
    version: 1,
    input: z.string(),
    triggers: [startOn(orders, { id: ({ payload }) => payload[0]! })],
  })
  class Plan {
    async run(flow: ExtendedFlow<Plan>, order: string): Promise<void> {
      if (order === 'next') return;
      await flow.step('begin', () => began.push(order));
      return flow.continueAsNew('next');
    }
  }
  const fleet = await startFleet(running(Plan));
  for (const order of ['a1', 'b1', 'a1', 'b2']) await placeOrders(fleet, [order]);

  for (const replayId of ['one', 'two']) {
    await replay(fleet, { handler: 'pulsework-workflow-plan:orders', newest: true, replayId });
  }

  expect(began).toEqual(['a1', 'b1', 'b2']);
});

it('"newest" skips messages that both start and signal, because an older one has a signal too', async () => {
  const cart = defineWorkflow({
    name: 'cart',
    version: 1,
    input: z.string(),
    triggers: [startOn(orders, { id: () => 'c' }), signalOn(orders, { signal: 'item', id: () => 'c' })],
    run: async (flow) => [await flow.signal('item'), await flow.signal('item')],
  });
  const fleet = await startFleet(running(cart));
  for (const order of ['a', 'b']) await placeOrders(fleet, [order]);

  expect(await replay(fleet, { handler: 'pulsework-workflow-cart:orders', newest: true })).toMatchObject({
    skipped: 2,
    isComplete: false,
  });
  expect(await fleet.workflows.handle('cart', 'c').result()).toEqual(['a', 'b']);
});

it('a replay rejects options that do not apply to its handler', async () => {
  const { fleet } = await badHour();

  await expect(replay(fleet, { newest: true })).rejects.toThrow('applies only to the triggers');
  await expect(replay(fleet, { handler: STARTS.handler, replace: true })).rejects.toThrow('needs "again" and "newest"');
  await expect(replay(fleet, { types: ['paid'] })).rejects.toThrow('has no routes');
  await expect(replay(fleet, { types: [] })).rejects.toThrow('one or more event types');
  await expect(replay(fleet, { from: '1:2:-1' })).rejects.toThrow('must be a position');
});
