// The incidents of the runbook that concern messages.
import { defineHandler, hours, minutes, poison, retryAfter, success, topic, type HandlerOptions } from 'pulsework';
import { Messages } from 'pulsework/operations';
import type { TestFleet } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { startFleet } from '../support/story.js';

const INDEX = { name: 'index', source: topic<string>('documents'), subscription: 'index' };
const operate = <T>(fleet: TestFleet, call: (messages: Messages) => Promise<T>) =>
  fleet.operate((config, transport) => call(new Messages({ ...config, transport })));

it('find reports the state of a message for each handler, by its key and by the id of its dead letter', async () => {
  const outcomes = {
    done: success(),
    dead: poison('secret-1 is wrong'),
    late: retryAfter(hours(1)),
    moved: retryAfter(hours(1)),
  };
  const handlers = Object.entries(outcomes).map(([name, outcome]) =>
    defineHandler({
      ...INDEX,
      name,
      subscription: name,
      retryTopic: name === 'moved',
      redact: [/secret-\d/],
      handle: () => outcome,
    }),
  );
  const fleet = await startFleet({ handlers, status: true });
  for (const key of ['a', 'b']) await fleet.publish('documents', 'secret-2', { key });
  await fleet.advanceBy(11_000);

  const { messages } = await operate(fleet, (api) => api.find('a'));
  const byLetter = await operate(fleet, (api) => api.find(messages[0]!.handlers[1]!.deadLetterId));

  expect(messages.map((story) => story.handlers.map(({ state }) => state))).toEqual([
    ['acknowledged', 'dead-lettered', 'retrying', 'retrying'],
  ]);
  expect(JSON.stringify(messages)).not.toContain('secret');
  expect(byLetter.messages.map(({ id }) => id)).toEqual([messages[0]!.id]);
});

it.each<HandlerOptions>([{}, { retryTopic: true }, { type: 'key-shared', ordering: 'key' }])(
  'a retry that is run now does not run again at its old time, with %j',
  async (options) => {
    const attempts: number[] = [];
    const index = defineHandler({
      ...INDEX,
      ...options,
      handle: ({ attempt }) => (attempts.push(attempt) <= 3 ? retryAfter(minutes(5)) : success()),
    });
    const fleet = await startFleet({ handlers: [index], status: true });
    for (const key of ['a', 'b', 'c']) await fleet.publish('documents', key, { key });
    await fleet.advanceBy(11_000);

    expect(await operate(fleet, (api) => api.retries())).toMatchObject({ total: 3 });
    expect(await operate(fleet, (api) => api.retryNow())).toMatchObject({ total: 3, isComplete: true });

    for (const waitMs of [1_000, minutes(6)]) {
      await fleet.advanceBy(waitMs);
      expect(attempts).toEqual([1, 1, 1, 2, 2, 2]);
    }
  },
);

it('a replay selects by time and key, leaves unacknowledged messages to the workers, and warns of ordering', async () => {
  const seen: string[] = [];
  const index = defineHandler({
    ...INDEX,
    type: 'key-shared',
    ordering: 'key',
    handle({ payload }) {
      seen.push(payload);
      return payload === 'pending' ? retryAfter(hours(1)) : success();
    },
  });
  const fleet = await startFleet({ handlers: [index] });
  await fleet.publish('documents', 'old', { key: 'a' });
  await fleet.advanceBy(1_000);
  const since = new Date(fleet.clock.now());
  for (const [payload, key] of Object.entries({ wanted: 'a', other: 'b', pending: 'a' })) {
    await fleet.publish('documents', payload, { key });
  }
  await fleet.advanceBy(1_000);
  seen.length = 0;

  const result = await operate(fleet, (api) => api.replay({ handler: 'index', since, key: 'a' }));

  expect(seen).toEqual(['wanted']);
  expect(result).toMatchObject({ completed: 1, skipped: 1, isComplete: false });
  expect(result.notes[0]).toContain('index is ordered');
});
