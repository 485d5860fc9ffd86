// What a retry or fork does while it still receives the results of the earlier run.
import { minutes, poison } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import {
  ADD,
  deploy,
  forever,
  ignore,
  play,
  signal,
  update,
  type Action,
  type Code,
} from '../../support/workflow/timed-run.js';

const retry: Action = ({ fleet }) => fleet.workflows.retry('main', 'a', { keepFinished: true });
const failInFirstRun = (flow: ExtendedFlow) => flow.step('pay', () => (flow.run === 1 ? poison('down') : 'paid'));

describe('while a compensated step runs again', () => {
  it('an update waits for the results that the retry keeps', async () => {
    const run: Code = async (flow, { work }) => {
      let stage = 'reserving';
      flow.onUpdate('add', () => work(`update when ${stage}`));
      await work('reserve', minutes(1), { compensate: ignore });
      stage = String(await work('quoted'));
      await failInFirstRun(flow);
      await forever(flow);
    };
    const { at, notes } = await play({ run, ...ADD }, { 2: retry, 2.5: update(1) });
    await at(4);

    expect(notes).toEqual(['reserve', 'quoted', 'reserve', 'update when quoted']);
  });

  it('the answer to a callback waits until the retry has opened it again', async () => {
    const run: Code = async (flow, { work, note }) => {
      await work('reserve', minutes(1), { compensate: ignore });
      const { token, result } = await flow.callback('approval');
      await flow.step('ask', () => note(token));
      await failInFirstRun(flow);
      return result;
    };
    const answer: Action = ({ api, notes }) => api.resolve(String(notes[1]), 'yes');
    const { describeAt } = await play(run, { 2: retry, 2.5: answer });

    expect((await describeAt(4))?.result).toBe('yes');
  });
});

it('a retry repeats its signals for no workflow if its child resumes', async () => {
  const listening: Code = async (flow, { work, input }) => {
    for (;;) await work(`${String(input)} got ${String(await flow.signal('item'))}`);
  };
  const run: Code = async (flow) => {
    const seat = await flow.step('reserve', () => 'seat 1');
    const child = flow.child('ticket', seat, { id: 'c' });
    await flow.handle('ticket', 'c').signal('item', 'name');
    await flow.handle('ticket', 'other').signal('item', 'copy');
    await flow.handle('audit', 'c').signal('item', 'line');
    await flow.publish('out', 'reserved');
    await flow.all([child, flow.sleep('think', minutes(1)).then(() => failInFirstRun(flow))]);
  };
  const startAll: Action = async ({ api }) => {
    await api.start('ticket', { id: 'other', input: 'other ticket' });
    await api.start('audit', { id: 'c', input: 'audit' });
    await api.start('main', { id: 'a', input: null });
  };
  const { at, notes, fleet } = await play(
    run,
    { 0: startAll, 2: retry },
    { others: { ticket: listening, audit: listening } },
  );
  await at(3);

  expect(notes.toSorted()).toEqual(['audit got line', 'other ticket got copy', 'seat 1 got name']);
  expect(fleet.published('out')).toHaveLength(1);
});

describe('the results of flow.map', () => {
  const mapping =
    (items: (id: string) => unknown[], key?: (item: unknown) => number): Code =>
    async (flow, { note }) => {
      await flow.map('mail', items(flow.id), () => note('mail'), { key });
      return flow.signal('close');
    };
  const fork: Action = ({ fleet }) => fleet.workflows.fork('main', 'a', { id: 'b', from: 'close' });

  it.each<[string, (id: string) => unknown[], string]>([
    ['are kept by a fork whose items are numbers', () => [1, 2], 'running'],
    ['block a fork that has another item', (id) => ['x', id === 'a' ? 'y' : 'z'], 'blocked'],
  ])('%s', async (_, items, status) => {
    const { describeAt, notes } = await play(mapping(items), { 1: signal('close'), 2: fork });

    expect([(await describeAt(3, 'b'))?.status, notes]).toEqual([status, ['mail', 'mail']]);
  });

  it('stay valid if a deploy turns the items into objects with them as keys', async () => {
    const withObjects = mapping(
      () => [{ id: 1 }, { id: 2 }],
      (item) => (item as { id: number }).id,
    );
    const { endingAt } = await play(
      mapping(() => [1, 2]),
      { 1: deploy(withObjects), 2: signal('close') },
    );

    expect(await endingAt(3)).toBe('completed in minute 2');
  });
});
