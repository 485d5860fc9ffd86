// An export can undo a purge.
import { topic } from 'pulsework';
import { embedded, type EmbeddedBroker } from 'pulsework/embedded';
import type { DeadLetter, DeadLetterImportResult, DeadLetters } from 'pulsework/operations';
import { jsonSchemaCodec } from 'pulsework/schemas';
import { beforeEach, expect, it } from 'vitest';
import { z } from 'zod';
import { DeadLetterWorld, listAll, numbersOf } from '../../support/fixtures/dead-letter-world.js';

/** A letter as exports without a format hold it. */
const UNVERSIONED = {
  id: '3:0:-1',
  topic: 'persistent://public/default/orders-billing-DLQ',
  handler: 'charge',
  subscription: 'billing',
  failedAtMs: 5_000,
  key: 'k0',
  properties: { REAL_TOPIC: 'persistent://public/default/orders', 'pulsework-reason': 'declined' },
  payload: { n: 0 },
  bytes: { base64: btoa('{"n":0}') },
};

let broker: EmbeddedBroker;
let world: DeadLetterWorld;

beforeEach(() => {
  broker = embedded().broker;
  world = new DeadLetterWorld(() => embedded({ broker }));
});

async function exportAll(letters: DeadLetters): Promise<string> {
  let text = '';
  for await (const line of letters.export()) text += line;
  return text;
}

function importText(text: string, letters = world.letters(), dryRun = false): Promise<DeadLetterImportResult> {
  return letters.import({ input: [Buffer.from(text)], dryRun });
}

function withoutMoveMarks(letters: readonly DeadLetter[]): unknown[] {
  return letters.map(({ properties, ...letter }) => ({
    ...letter,
    properties: Object.entries(properties).filter(([name]) => !name.startsWith('pulsework-moved-')),
  }));
}

it('an import restores purged dead letters with their ids and schema, and they can be redriven', async () => {
  const source = topic(world.source, { codec: jsonSchemaCodec(z.object({ n: z.int() }), { name: 'Order' }) });
  const handlers = [world.handler({ source })];
  const letters = world.letters(handlers);
  await world.fail(handlers, 3, source);
  const before = await listAll(letters);
  const text = await exportAll(letters);
  await letters.purge({ all: true });

  expect(await importText(text, letters)).toEqual({ imported: 3, existing: 0, failure: undefined });

  expect(withoutMoveMarks(await listAll(letters))).toEqual(withoutMoveMarks(before));
  await letters.redrive();
  expect(numbersOf(world.runs)).toEqual([0, 1, 2]);
  expect(Object.keys(world.runs[0]!.properties)).toEqual([
    'tenant',
    'pulsework-first-publish-time',
    'pulsework-redrives',
  ]);
});

it('a dead letter import restores a binary key, an ordering key, the event time and a null payload', async () => {
  const fields = { key: Buffer.from([0, 255]), orderingKey: Buffer.from([7]), eventTimeMs: 42, payload: null };
  const publisher = await world.transport().publisher(world.queue, { initialSubscription: 'billing' });
  await publisher.publish({ ...fields, properties: {} }, publisher.nextSequenceId());
  const text = await exportAll(world.letters());
  await world.letters().purge({ all: true });

  await importText(text);

  const spec = { topics: [world.queue], subscription: 'billing', consumerName: 'check', prefetch: 1 };
  const subscription = await world.transport().subscribe({ ...spec, type: 'exclusive', initialPosition: 'earliest' });
  const { key, orderingKey, eventTimeMs, payload } = (await subscription.receive(AbortSignal.timeout(30_000)))!;
  expect([key instanceof Uint8Array && [...key], [...orderingKey!], eventTimeMs, payload]).toEqual([
    [0, 255],
    [7],
    42,
    null,
  ]);
});

it('an import skips dead letters that are still on the topic, so a repeated import adds no duplicates', async () => {
  await world.store(4);
  const text = await exportAll(world.letters());
  await world.letters().purge({ fingerprint: 'odd' });

  const results = [
    await importText(text, world.letters(), true),
    await importText(text + text),
    await importText(text),
  ];

  expect(results.map(({ imported, existing }) => `${imported}/${existing}`)).toEqual(['2/2', '2/6', '0/4']);
  expect(numbersOf(await listAll(world.letters()))).toEqual([0, 2, 1, 3]);
});

it('an imported dead letter gets a new id if its id is taken, and a second import does not duplicate it', async () => {
  await world.store(1);
  const [{ id }] = (await listAll(world.letters())) as [DeadLetter];
  const text = JSON.stringify({ ...UNVERSIONED, id });

  await importText(text);
  await importText(text);

  expect((await listAll(world.letters())).map((letter) => letter.id === id)).toEqual([true, false]);
});

it.each([true, false])(
  'an import accepts an export that has no format version (with a config: %s)',
  async (hasConfig) => {
    await importText(JSON.stringify(UNVERSIONED), world.letters(hasConfig ? [world.handler()] : []));

    expect(await listAll(world.letters())).toMatchObject([
      { id: '3:0:-1', failedAtMs: 5_000, key: 'k0', payload: { n: 0 } },
    ]);
  },
);

it.each([
  [{ format: 2 }, 'upgrade Pulsework'],
  [{ bytes: undefined }, 'not a dead letter'],
  [{ bytes: { base64: 'ey!J' } }, '"bytes" must be'],
  [{ properties: { count: 1 } }, '"properties" must be'],
  [{ payload: { n: 1 } }, '"payload" differs from "bytes"'],
  [{ id: 'seven' }, 'message id'],
  [{ topic: 'orders' }, 'handler "charge" consumes it'],
  [
    { properties: { 'pulsework-reason': 'withheld because the message is encrypted; see the worker log' } },
    'encryptWith',
  ],
])(
  'an import fails at an invalid line with %o, and the dead letter from the line before stays imported',
  async (change, problem) => {
    const lines = [UNVERSIONED, { ...UNVERSIONED, id: '3:1:-1', ...change }].map((line) => JSON.stringify(line));

    const { imported, failure } = await importText(lines.join('\n'));

    expect([imported, failure?.line, failure?.error.message]).toEqual([1, 2, expect.stringContaining(problem)]);
    expect(await listAll(world.letters())).toHaveLength(1);
  },
);

it('an import restores a payload with an integer that is too large for a double', async () => {
  const payload = Buffer.from(`{"n":${'9'.repeat(400)}}`);
  const publisher = await world.transport().publisher(world.queue, { initialSubscription: 'billing' });
  await publisher.publish({ payload, properties: { REAL_TOPIC: world.source } }, publisher.nextSequenceId());
  const letters = world.letters();
  const text = await exportAll(letters);
  await letters.purge({ all: true });

  expect(await importText(text, letters)).toEqual({ imported: 1, existing: 0, failure: undefined });
  expect(await listAll(letters)).toMatchObject([{ bytes: payload }]);
});
