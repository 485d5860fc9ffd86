// A dead letter is removed only if it was selected, and for a redrive only once its handler can receive it.
import { brokerMessageKey, defineHandler, effects, poison, success, topic, type HandlerDefinition } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { embedded, type EmbeddedBroker } from 'pulsework/embedded';
import type { DeadLetters } from 'pulsework/operations';
import { memoryOutbox } from 'pulsework/testing';
import { beforeEach, describe, expect, it } from 'vitest';
import { DeadLetterWorld, listAll, numbersOf, until } from '../../support/fixtures/dead-letter-world.js';

let broker: EmbeddedBroker;
let world: DeadLetterWorld;

beforeEach(() => {
  broker = embedded().broker;
  world = new DeadLetterWorld(() => embedded({ broker }));
});

describe('a redrive via the retry topic of a subscription that the config does not have', () => {
  const retryTopic = 'persistent://public/default/orders-billing-RETRY';
  const redriveWith = async (handler: HandlerDefinition): Promise<object> => {
    await world.store(2);
    broker.createTopic(retryTopic);
    const query = { topic: world.queue, subscription: 'billing' };
    const letters = world.letters([handler]);
    const result = await letters.redrive({ ...query, via: 'retry-topic' });
    return { ...result, left: numbersOf(await listAll(letters, query)) };
  };

  it('skips the letters if their handler now has another retry topic', async () => {
    const reason = expect.stringMatching(/handler "charge" now uses the retry topic \S+orders-billing-v2-RETRY/);

    expect(await redriveWith(world.handler({ subscription: 'billing-v2', retryTopic: true }))).toMatchObject({
      completed: 0,
      skipped: 2,
      problems: [{ reason }],
      left: [0, 1],
    });
  });

  it.each([{ name: 'ship' }, { source: 'eu-orders' }])('publishes the letters if the config has %j', async (other) => {
    const handler = world.handler({ subscription: 'other', retryTopic: true, ...other });

    expect(await redriveWith(handler)).toMatchObject({ completed: 2, skipped: 0, left: [] });
  });
});

describe('on a shared topic', () => {
  const deadLetterTopic = 'failed';
  const application = (charge: Parameters<DeadLetterWorld['handler']>[0] = {}): HandlerDefinition[] => [
    world.handler({ name: 'audit', subscription: 'audit', deadLetterTopic }),
    world.handler({ deadLetterTopic, deadLetterSubscription: 'billing', ...charge }),
  ];
  const backlogs = (): unknown[] =>
    [...broker.stats(deadLetterTopic).subscriptions.values()].map(({ backlog }) => backlog);
  const RENAMES = [
    { subscription: 'billing-v2' },
    { name: 'pay', subscription: 'billing-v2' },
    { deadLetterSubscription: 'audit' },
  ];

  it.each(RENAMES)("purging one handler keeps another's letters, before and after it changes to %j", async (change) => {
    await world.fail(application(), 3);
    await world.letters(application()).purge({ handler: 'audit' });
    const letters = world.letters(application(change));

    expect(await letters.purge({ handler: 'audit' })).toMatchObject({ completed: 0 });
    expect(numbersOf(await listAll(letters))).toEqual([0, 1, 2]);
  });

  it.each(RENAMES.slice(0, 2))(
    'a letter that only one subscription still holds is listed after a change to %j',
    async (change) => {
      await world.fail(application(), 3);
      await world.letters(application()).purge({ topic: deadLetterTopic, subscription: 'audit' });
      const letters = world.letters(application(change));

      await letters.purge({ key: 'none' });

      expect(numbersOf(await listAll(letters, { handler: change.name === undefined ? 'charge' : undefined }))).toEqual([
        0, 1, 2,
      ]);
    },
  );

  it('a purge removes a selected letter from every subscription', async () => {
    await world.fail(application(), 3);
    const letters = world.letters(application());

    expect(await letters.purge({ all: true, limit: 2 })).toMatchObject({ completed: 2 });
    expect(backlogs()).toEqual([4, 4]);
    expect(await letters.purge({ all: true })).toMatchObject({ completed: 4 });
    expect(backlogs()).toEqual([0, 0]);
  });
});

describe('a redrive via the source', () => {
  it.each([true, false])('reaches a handler that reads one partition (with a config: %s)', async (hasConfig) => {
    broker.createPartitionedTopic(world.source, 4);
    const partition = `${world.source}-partition-2`;
    const handlers = [world.handler({ source: partition, deadLetterTopic: world.queue })];
    await world.fail(handlers, 12, topic(partition));
    const selection = hasConfig ? {} : { topic: world.queue, subscription: 'billing' };

    const result = await world.letters(hasConfig ? handlers : []).redrive({ via: 'source', ...selection });

    expect(result.completed).toBe(12);
    await until(() => world.runs.length === 12);
  });

  it('skips a letter whose handler now reads another topic', async () => {
    await world.fail([world.handler({ deadLetterTopic: 'failed' })], 1);
    const letters = world.letters([world.handler({ source: 'orders-v2', deadLetterTopic: 'failed' })]);

    expect(await letters.redrive({ via: 'source' })).toMatchObject({ completed: 0, skipped: 1 });
  });
});

describe('two letters with the same first origin', () => {
  it.each(['handler', 'retry-topic'] as const)('are both handled, with the ids that they had, via %s', async (via) => {
    const inbox = effects({ key: brokerMessageKey, scope: 'inbox', store: memoryOutbox().effects(), ttlMs: 60_000 });
    const seen: string[] = [];
    const handle = ({ originId }: { originId: string }) => (seen.push(originId) <= 2 ? poison('broken') : success());
    const file = defineHandler({
      name: 'file',
      source: 'failed',
      subscription: 'tickets',
      effects: inbox,
      retryTopic: true,
      handle,
    });
    const failing = ['billing', 'shipping'].map((name) =>
      world.handler({ name, subscription: name, deadLetterTopic: 'failed' }),
    );
    await world.fail([file], 0);
    await world.fail(failing, 1);
    const letters = world.letters([file]);
    await expect.poll(() => listAll(letters), { timeout: 60_000 }).toHaveLength(2);

    await letters.redrive({ via });

    await until(() => seen.length === 4);
    expect(seen.slice(2).sort()).toEqual(seen.slice(0, 2).sort());
  });

  it('get different ids if an earlier release wrote them', async () => {
    await world.store(2, {
      properties: { REAL_TOPIC: 'persistent://public/default/first', ORIGIN_MESSAGE_ID: '1:0:-1' },
    });

    await world.letters().redrive();

    expect(new Set(world.runs.map(({ originId }) => originId)).size).toBe(2);
  });
});

it('a purge that names one partition keeps the letters of the others', async () => {
  broker.createPartitionedTopic(world.queue, 3);
  await world.store(9);
  const letters = world.letters();
  const others = (await listAll(letters)).filter(({ id }) => !id.endsWith(':1'));

  await letters.purge({ topic: 'orders-billing-DLQ-partition-1' });

  expect(others).not.toHaveLength(9);
  expect(await listAll(letters, { topic: 'orders-billing-DLQ' })).toEqual(others);
});

it('the limit of a purge counts a skipped message, as the limit of an export does', async () => {
  const publisher = await world.transport().publisher('parked', { initialSubscription: 'desk' });
  for (const properties of [{}, { REAL_TOPIC: world.source }, { REAL_TOPIC: world.source }]) {
    await publisher.publish({ payload: Buffer.from('{}'), properties }, publisher.nextSequenceId());
  }

  const result = await world.letters([]).purge({ topic: 'parked', subscription: 'desk', limit: 2 });

  expect(result).toMatchObject({ completed: 1, skipped: 1 });
});

it('an edit that replaces { base64 } with its string reaches the handler', async () => {
  const worker = await world.fail([world.handler()], 0);
  world.outcome = () => poison('the file must be a string');
  await worker.publisher(topic(world.source)).publish({ file: { base64: 'QUJD' } });
  const letters = world.letters();
  await expect.poll(() => listAll(letters), { timeout: 60_000 }).toHaveLength(1);
  world.outcome = () => success();

  await letters.redrive({ ids: (await listAll(letters)).map(({ id }) => id), payload: { file: 'QUJD' } });

  expect(world.runs.at(-1)?.payload).toEqual({ file: 'QUJD' });
});

describe('an import of an Avro letter', () => {
  async function exportAndPurge(): Promise<[DeadLetters, string]> {
    const fields = [
      { name: 'n', type: 'int' },
      { name: 'id', type: 'long', default: 1234567890123456789n },
    ];
    const source = topic(world.source, { codec: avroCodec<{ n: number }>({ type: 'record', name: 'Order', fields }) });
    const handlers = [world.handler({ source })];
    await world.fail(handlers, 1, source);
    const letters = world.letters(handlers);
    let line = '';
    for await (const exported of letters.export()) line += exported;
    await letters.purge({ all: true });
    return [letters, line];
  }

  it.each([
    ['"n":0', '"n":1'],
    ['1234567890123456789', '1234567890123456788'],
  ])('rejects an edit of its payload from %s to %s', async (before, after) => {
    const [letters, line] = await exportAndPurge();

    const { failure } = await letters.import({ input: [Buffer.from(line.replace(before, after))] });

    expect(failure?.error.message).toContain('"payload" differs from "bytes"');
  });

  it('accepts a line that a tool has indented and rounded', async () => {
    const [letters, line] = await exportAndPurge();

    await letters.import({ input: [Buffer.from(JSON.stringify(JSON.parse(line), null, 2))] });

    expect(await listAll(letters)).toMatchObject([{ payload: { n: 0, id: 1234567890123456789n } }]);
  });
});

describe('a handler that subscribes by pattern', () => {
  const deployment = (pattern: RegExp): HandlerDefinition[] => [
    world.handler({ source: { pattern }, deadLetterTopic: world.queue, retryTopic: `${pattern.source}-retries` }),
  ];

  it.each(['handler', 'retry-topic'] as const)('gets no letter of another deployment via %s', async (via) => {
    await world.store(1);

    expect(await world.letters(deployment(/refunds/)).redrive({ via })).toMatchObject({ completed: 0, skipped: 1 });
    expect(await world.letters(deployment(/orders/)).redrive({ via })).toMatchObject({ completed: 1, skipped: 0 });
  });

  it('gets the topic that it read, if an earlier release recorded only the first topic', async () => {
    await world.store(1, { properties: { REAL_TOPIC: 'persistent://public/default/first' } });
    const letters = world.letters([world.handler({ source: { pattern: /orders/ } })]);

    expect(await listAll(letters)).toMatchObject([{ originTopic: world.source }]);
    expect(await letters.redrive()).toMatchObject({ completed: 1 });
  });
});
