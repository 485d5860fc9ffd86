// How much a replay has in flight, what it reports on the way, and what it starts.
import {
  days,
  defineHandler,
  idempotent,
  memoryIdempotencyStore,
  seconds,
  success,
  topic,
  type HandlerOptions,
} from 'pulsework';
import type { ReplayProgress } from 'pulsework/operations';
import { expect, it } from 'vitest';
import { sleep } from '../../../src/core/base/async/waits.js';
import { messagesOf, texts } from './messages-kit.js';

const pages = topic<string>('pages');
const INDEX = { handler: 'index' };

/** The workers handle the payloads at once. In the replay, each takes `replayMs`. */
async function indexed(payloads: readonly string[], replayMs: number, options: HandlerOptions = {}, isArchived = true) {
  const state = { isReplaying: false, replayed: [] as string[] };
  const index = defineHandler({
    ...{ name: 'index', source: pages, subscription: 'search', ...options },
    async handle({ payload }) {
      if (!state.isReplaying) return success();
      await sleep(kit.fleet.clock, replayMs);
      state.replayed.push(payload);
      return success();
    },
  });
  const kit = await messagesOf({ handlers: [index] });
  if (isArchived) kit.fleet.broker.createSubscription('pages', 'archive');
  const send = (payload: string) =>
    kit.fleet.broker.publish('pages', { payload: Buffer.from(JSON.stringify(payload)), properties: {} });
  await Promise.all(payloads.map(send));
  await kit.fleet.advanceBy(seconds(1));
  state.isReplaying = true;
  return { ...kit, send, replayed: state.replayed };
}

it.each([
  ['500 messages', 501, 1, 500],
  ['16 MB', 5, 4 * 1024 * 1024 - 2, 4],
])('a replay has at most %s in flight', async (_, count, length, most) => {
  const { replay } = await indexed(Array<string>(count).fill('x'.repeat(length)), seconds(1), { concurrency: 600 });
  const inFlight: number[] = [];

  const result = await replay({
    ...INDEX,
    onProgress: ({ selected, completed }) => inFlight.push(selected - completed),
  });

  expect([Math.max(...inFlight), result.completed]).toEqual([most, count]);
});

it('a replay is incomplete if the broker has deleted part of its range', async () => {
  const { replay } = await indexed(Array<string>(5).fill('x'.repeat(4 * 1024 * 1024)), 1, {}, false);

  const { isComplete, notes } = await replay({ ...INDEX, dryRun: true });

  expect([isComplete, notes]).toEqual([
    false,
    texts(/Retention has removed/, /^Part of the range is no longer retained/),
  ]);
});

it('a replay reports its position every ten seconds', async () => {
  const { replay } = await indexed(['a', 'b', 'c', 'd', 'e'], seconds(5), { concurrency: 1 });
  const reportedAfter: number[] = [];
  const onProgress = ({ position, completed }: ReplayProgress): void => {
    if (position) reportedAfter.push(completed);
  };

  await replay({ ...INDEX, onProgress });

  expect(reportedAfter).toEqual([2, 4]);
});

it('an interrupted replay counts only what ran, and its continuation runs the rest once', async () => {
  const { fleet, replay, replayed } = await indexed(['a', 'b', 'c'], seconds(1), { concurrency: 1 });
  const stop = new AbortController();
  const onProgress = (): void => void sleep(fleet.clock, 500).then(() => stop.abort());

  const { position, notes: _, replayId: __, ...first } = await replay({ ...INDEX, signal: stop.signal, onProgress });
  const second = await replay({ ...INDEX, from: position });

  expect(first).toEqual({
    ...{ scanned: 3, selected: 3, completed: 1, suppressed: 0, failed: 0, skipped: 0, isComplete: false },
    nextCommands: texts(/ --from /),
  });
  expect([second.completed, replayed]).toEqual([2, ['a', 'b', 'c']]);
});

it('a replay does not wait for a duplicate that a worker of the same process suppresses', async () => {
  const guard = idempotent({ key: () => 'same', scope: 'once', store: memoryIdempotencyStore(), ttlMs: days(1) });
  const { fleet, replay, send } = await indexed(['a'], seconds(1), { idempotent: guard });

  const result = await replay({
    ...INDEX,
    again: true,
    onProgress: () => void sleep(fleet.clock, 100).then(() => send('duplicate')),
  });

  expect(result).toMatchObject({ completed: 1, suppressed: 0, isComplete: true });
});

it('a replay warns that a handler with ordering by key sees old messages late', async () => {
  const { replay } = await indexed(['a'], 1, { ordering: 'key', type: 'key-shared' });

  expect((await replay(INDEX)).notes).toEqual(texts(/^index is ordered/));
});

it.each([
  [false, 1],
  [true, 0],
])(
  'a replay of one event type starts the plugins that decode it, unless it is a dry run (%s)',
  async (dryRun, selected) => {
    const route = { name: 'index', source: 'events', subscription: 'search', when: { type: 'paid' } } as const;
    const { fleet, replay } = await messagesOf(() => {
      let isStarted = false;
      const vault = {
        name: 'vault',
        onStart: () => void (isStarted = true),
        onReceive: () => (isStarted ? undefined : Promise.reject(new Error('the vault is locked'))),
      };
      return { handlers: [defineHandler({ ...route, handle: () => success() })], plugins: [vault] };
    });
    await fleet.publish('events', { type: 'paid' });

    expect(await replay({ ...INDEX, types: ['paid'], dryRun })).toMatchObject({ selected, skipped: 1 - selected });
  },
);

it('a replay accepts "types" that is undefined', async () => {
  const { replay } = await indexed(['a'], 1);

  expect(await replay({ ...INDEX, types: undefined })).toMatchObject({ completed: 1 });
});
