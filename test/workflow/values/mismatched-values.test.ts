// Values that do not fit the code which receives them: results of children, recorded messages and lost getters.
import { topic } from 'pulsework';
import { resolveOn, workflowContract } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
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
  type Spec,
} from '../../support/workflow/timed-run.js';

it('the result of a child that does not match its schema arrives as it is, with a warning', async () => {
  const quote = workflowContract({ name: 'quote', version: 1, input: z.null(), result: z.number() });
  const { describeAt, logged } = await play(
    (flow) => flow.child(quote, null),
    {},
    { others: { quote: async () => 'free' } },
  );

  expect((await describeAt(1))?.result).toBe('free');
  expect(logged('result of a child unparsed')).toMatchObject([{ reason: expect.stringContaining('number') as string }]);
});

describe('a deploy blocks a run, and says why, if', () => {
  class Money {
    constructor(readonly cents: number) {}
  }
  const money = z.number().transform((cents) => new Money(cents));
  const handling: Code = (flow) => {
    flow.onSignal('paid', ignore);
    flow.onUpdate('add', ignore);
    return forever(flow);
  };
  const withUpdate = (input: z.ZodType) => ({ run: handling, updates: { add: { input } } });
  const withSignal = (paid: z.ZodType) => ({ ...withUpdate(money), signals: { paid, never: z.null() } });
  const waitingFor =
    (payload: z.ZodType): Code =>
    (flow) =>
      flow.signal('paid', { payload }).then(() => forever(flow));
  const paid = signal('paid', 5);

  it.each<[string, Spec, Action, Spec, string]>([
    [
      'the schema of an update cannot restore its input',
      withUpdate(money),
      update(5),
      withUpdate(z.string()),
      'recorded update "add" no longer matches its schema',
    ],
    [
      'the schema of a handler cannot restore its signal',
      withSignal(money),
      paid,
      withSignal(z.string()),
      'recorded signal "paid" no longer matches the code',
    ],
    [
      'the schema of a wait cannot restore its signal',
      waitingFor(money),
      paid,
      waitingFor(z.string()),
      'recorded signal "paid" no longer matches its schema',
    ],
    [
      'the handler of a recorded signal is gone',
      withSignal(money),
      paid,
      forever,
      'the code registered no handler for it',
    ],
    ['the code returns before a recorded wait', forever, ignore, async () => 'done', 'the workflow code has ended'],
  ])('%s', async (_, before, send, after, message) => {
    const { describeAt } = await play(before, { 1: send, 2: deploy(after), 3: signal('paid', 5) });

    expect(await describeAt(4)).toMatchObject({
      status: 'blocked',
      error: { message: expect.stringContaining(message) as string },
    });
  });
});

it('a batch leaves out a signal that does not match a schema which a deploy has added, with a warning', async () => {
  const run: Code = (flow) => flow.collect('item', { maxItems: 2 });
  const { describeAt, logged } = await play(run, {
    1: signal('item', 'text'),
    2: deploy({ run, signals: { item: z.number() } }),
    3: [signal('item', 1), signal('item', 2)],
  });

  expect([(await describeAt(4))?.result, logged('workflow signal dropped').length]).toEqual([[1, 2], 1]);
});

it('a callback stays open after an answer from a topic that does not match its schema', async () => {
  const answers = topic('answers', { payload: z.any() });
  const triggers = [resolveOn(answers, { callback: 'quote', key: ({ key }) => key! })];
  const run: Code = async (flow) => (await flow.callback('quote', { key: 'k', payload: z.number() })).result;
  const answer =
    (value: unknown): Action =>
    ({ fleet }) =>
      fleet.publish(answers, value, { key: 'k' });
  const { describeAt, logged } = await play({ run, triggers }, { 1: answer('text'), 2: answer(5) });

  expect((await describeAt(3))?.result).toBe(5);
  expect(logged('callback ignores an event')[0]).toMatchObject({ callback: 'quote' });
});

it('an update that its validator rejects leaves nothing in the history', async () => {
  const validate = (): never => {
    throw new Error('too much');
  };
  const run: Code = (flow) => (flow.onUpdate('add', ignore, { validate }), forever(flow));
  const { handle } = await play({ run, ...ADD });

  await expect(handle.update('add', 'a large amount')).rejects.toThrow('too much');
  expect(JSON.stringify(await handle.history())).not.toContain('a large amount');
});
