// What a replay to a handler delivers, what it skips, and how it can be continued.
import { defineHandler, minutes, success, topic, type HandlerOptions } from 'pulsework';
import { Messages, type ReplayProgress } from 'pulsework/operations';
import { describe, expect, it } from 'vitest';
import { formatReplayCommand } from '../../../src/tools/operations/messages/reprocess/command-line.js';
import { NewestStarts } from '../../../src/tools/operations/messages/reprocess/newest-starts.js';
import { ReplayPosition } from '../../../src/tools/operations/messages/reprocess/position.js';
import type { StartEvent } from '../../../src/workflow/events/event-message.js';
import { receivedMessage } from '../../support/fixtures/received-message.js';
import { markUnreadable, messagesOf, texts } from './messages-kit.js';

const orders = topic<string>('orders');
const INDEX = { handler: 'index' };

async function search(options: HandlerOptions = {}) {
  const world = { seen: [] as string[] };
  const releaseFor = (source: typeof orders) => ({
    handlers: [
      defineHandler({
        name: 'index',
        source,
        subscription: 'search',
        ...options,
        handle({ payload }) {
          world.seen.push(payload);
          return success();
        },
      }),
    ],
  });
  const kit = await messagesOf(releaseFor(orders));
  async function handled(...payloads: string[]) {
    for (const payload of payloads) await kit.fleet.publish(orders, payload);
    await kit.fleet.advanceBy(100);
    world.seen.length = 0;
  }
  return { ...kit, world, handled, releaseFor };
}

it.each<[string, HandlerOptions, RegExp[]]>([
  ['does not warn of the order on a Shared subscription', {}, []],
  ['warns of the order on an Exclusive subscription', { type: 'exclusive' }, [/^index is ordered/]],
  ['warns of the order on a Failover subscription', { type: 'failover' }, [/^index is ordered/]],
])('a replay %s', async (_, options, notes) => {
  const { handled, replay } = await search(options);
  await handled('a');

  expect(await replay(INDEX)).toMatchObject({ completed: 1, isComplete: true, notes: texts(...notes) });
});

it('a replay is incomplete if the source topic does not exist', async () => {
  const { replay, releaseFor } = await search();

  expect(await replay(INDEX, releaseFor(topic('misspelt')))).toMatchObject({
    isComplete: false,
    notes: expect.arrayContaining(texts(/^index has no topic with retained messages/)),
  });
});

it('a replay reports a message that it cannot read, and delivers the others', async () => {
  const { fleet, world, handled } = await search();
  await handled('a', 'damaged', 'c');

  const result = await fleet.operate((config, transport) => {
    markUnreadable(transport, '"damaged"');
    return new Messages({ ...config, transport }).replay({ ...INDEX, since: new Date(0) });
  });

  expect(world.seen).toEqual(['a', 'c']);
  expect(result).toMatchObject({
    skipped: 1,
    isComplete: false,
    notes: expect.arrayContaining(texts(/^Skipped messages that cannot be read/)),
  });
});

it('a replay leaves a delayed message to the workers', async () => {
  const { fleet, world, replay } = await search();
  await fleet.publish(orders, 'later', { deliverAfterMs: minutes(5) });

  expect(await replay(INDEX)).toMatchObject({ skipped: 1, notes: texts(/the workers have yet to handle/) });
  expect(world.seen).toEqual([]);
});

it.each([false, true])('a replay that fails reports its position, unless it is a dry run (%s)', async (dryRun) => {
  const { handled, replay } = await search();
  await handled('a', 'b');
  const positions: string[] = [];
  const onProgress = ({ position }: ReplayProgress): void => {
    if (position === undefined) throw new Error('the terminal is closed');
    positions.push(position);
  };

  await expect(replay({ ...INDEX, dryRun, onProgress })).rejects.toThrow('the terminal is closed');
  expect(positions).toHaveLength(dryRun ? 0 : 1);
});

it('an interrupted dry run has no position to continue from', async () => {
  const { handled, replay } = await search();
  await handled('a', 'b');
  const stop = new AbortController();

  const result = await replay({ ...INDEX, dryRun: true, signal: stop.signal, onProgress: () => stop.abort() });

  expect([result.isComplete, result.position]).toEqual([false, undefined]);
});

it('the command for a replay quotes what a shell would split, and has an id only with "again"', () => {
  const options = { handler: 'index', since: new Date(0), key: "Ann's order", replayId: 'fix' };
  const command = String.raw`pulsework replay --handler index --since 1970-01-01T00:00:00.000Z --key 'Ann'\''s order'`;

  expect(formatReplayCommand(options)).toBe(command);
  expect(formatReplayCommand({ ...options, again: true })).toBe(`${command} --again --replay-id fix`);
});

const idAt = (entryId: number, partition = 0) => ({
  topic: `orders-partition-${partition}`,
  ledgerId: 1,
  entryId,
  partition,
  batchIndex: -1,
  batchSize: 0,
});

describe('the position of a replay', () => {
  it('has passed exactly the finished messages, also in another process', () => {
    const position = new ReplayPosition('index');
    for (const id of [idAt(1), idAt(2), idAt(3), idAt(4), idAt(1, 1)]) position.begin(id);
    for (const id of [idAt(3), idAt(1)]) position.finish(id);

    const continued = new ReplayPosition('index', position.toString());

    expect([1, 2, 3, 4].map((entry) => continued.hasPassed(idAt(entry)))).toEqual([true, false, true, false]);
    expect(continued.hasPassed(idAt(1, 1))).toBe(false);
  });

  it('is rejected if it is damaged', () => {
    expect(() => new ReplayPosition('index', `${new ReplayPosition('index').toString()},abc/1:2`)).toThrow('"from"');
  });
});

describe('the newest start of a workflow', () => {
  const startOf = (input: unknown): StartEvent => ({ v: 1, kind: 'start', id: 'w', input });

  it.each([
    ['the later message of a partition, whatever its time', [0, 0], [20, 10], 1],
    ['the message with the later time, between partitions', [0, 1], [20, 10], 0],
    ['the message with the later time, if that is read last', [0, 1], [10, 20], 1],
  ])('is %s', (_, partitions, times, newest) => {
    const starts = new NewestStarts();
    const start = startOf(1);
    const messages = partitions.map((partition, index) => {
      const entry = partitions[0] === partitions[1] ? index : 0;
      return receivedMessage({ id: idAt(entry, partition), publishTimeMs: times[index]! });
    });
    for (const message of messages) starts.add(message, start);

    expect(messages.map((message) => starts.isNewest(message, start))).toEqual([newest === 0, newest === 1]);
  });

  it.each([
    ['were all equal', [1, 1, 1], false],
    ['differed', [1, 2, 2], true],
  ])('remembers that the inputs %s', (_, inputs, haveDiffered) => {
    const starts = new NewestStarts();
    for (const [entry, input] of inputs.entries()) starts.add(receivedMessage({ id: idAt(entry) }), startOf(input));

    expect(starts.haveInputsDiffered(startOf(undefined))).toBe(haveDiffered);
  });
});

it('a replay of one event type reports a message whose type it cannot read', async () => {
  const route = { name: 'index', source: 'events', subscription: 'search', when: { type: 'paid' } } as const;
  const { fleet, replay } = await messagesOf({
    handlers: [defineHandler({ ...route, unmatched: 'skip', deadLetter: 'skip', handle: () => success() })],
  });
  for (const type of ['paid', 'shipped']) await fleet.publish('events', { type });
  await fleet.broker.publish('events', { payload: Buffer.from('{'), properties: {} });

  expect(await replay({ ...INDEX, types: ['paid'] })).toMatchObject({
    completed: 1,
    skipped: 1,
    notes: texts(/^Skipped messages that cannot be read as an event type/),
  });
});
