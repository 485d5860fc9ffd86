// An edited dead letter reaches its handler as it was typed, or the edit is rejected.
import { gunzipSync, gzipSync } from 'node:zlib';
import { poison, success, type Delivery, type Plugin } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { describe, expect, it } from 'vitest';
import { parseJsonInput } from '../../../src/tools/operations/json-input.js';
import { billing, orders, withLetters } from '../../stories/support/shop.js';
import { startFleet } from '../../stories/support/story.js';
import { DeadLetterWorld, listAll } from '../../support/fixtures/dead-letter-world.js';

async function letterWith(stored: string | Buffer, onReceive: NonNullable<Plugin['onReceive']>) {
  const { broker } = embedded();
  const world = new DeadLetterWorld(() => embedded({ broker }));
  const publisher = await world.transport().publisher(world.queue, { initialSubscription: 'billing' });
  await publisher.publish({ payload: Buffer.from(stored), properties: { REAL_TOPIC: world.source } }, 0);
  const letters = world.letters(undefined, { plugins: [{ name: 'payloads', onReceive }] });
  const ids = (await listAll(letters)).map(({ id }) => id);
  return { world, letters, edit: (payload: unknown, dryRun = false) => letters.redrive({ ids, payload, dryRun }) };
}

it.each([
  ['{"amount":1.000000000000000001', '{"amount":1.000000000000000001}'],
  ['{"amount":1.000000000000000001}', '{"amount":"1.000000000000000001"}'],
])('an edit of %s to %s keeps the typed number type', async (stored, typed) => {
  let received = '';
  const { edit } = await letterWith(
    stored,
    ({ message }) => void (received = Buffer.from(message.payload!).toString()),
  );

  await edit(parseJsonInput(typed));

  expect(received).toBe(typed);
});

it.each([2, Buffer.from('2')])('an edit is rejected if a plugin ignores it and cannot pack it', async (payload) => {
  const { letters, edit } = await letterWith('{}', () => Buffer.from('1'));

  for (const dryRun of [true, false]) await expect(edit(payload, dryRun)).rejects.toThrow('would not receive the edit');

  expect(await listAll(letters)).toHaveLength(1);
});

it('an edit of an envelope that a plugin unwraps is delivered as the new envelope', async () => {
  const { world, edit } = await letterWith('{"data":1}', ({ message }) =>
    Buffer.from(String((JSON.parse(Buffer.from(message.payload!).toString()) as { data: unknown }).data)),
  );

  await edit({ data: 2 });

  expect(world.runs).toMatchObject([{ payload: 2 }]);
});

/** Marks its messages with a property, as the plugin guide shows. */
function payloadPlugin(
  name: string,
  pack: (payload: Uint8Array) => [mark: string, packed: Uint8Array] | undefined,
  unpack: (mark: string, packed: Uint8Array) => Uint8Array,
): Plugin {
  return {
    name,
    aroundPublish(request, next) {
      const { message } = request;
      const [mark, payload] = pack(message.payload!) ?? [];
      if (payload === undefined) return next(request);
      return next({
        ...request,
        message: { ...message, payload, properties: { ...message.properties, [name]: mark! } },
      });
    },
    onReceive: ({ message: { payload, properties } }) =>
      properties[name] === undefined ? undefined : unpack(properties[name], payload!),
  };
}

const blobs: Uint8Array[] = [];
const gzip = payloadPlugin(
  'gzip',
  (payload) => ['yes', gzipSync(payload)],
  (_, packed) => gunzipSync(packed),
);
const claimCheck = (minBytes: number) =>
  payloadPlugin(
    'claim',
    (payload) => (payload.length < minBytes ? undefined : [String(blobs.push(payload)), Buffer.from('{}')]),
    (mark) => blobs[Number(mark) - 1]!,
  );

describe.each(['handler', 'retry-topic', 'source'] as const)('via %s', (via) => {
  it.each([
    ['compression', [gzip]],
    ['a claim check', [claimCheck(0)]],
    ['a claim check that the edit is too small for', [claimCheck(50)]],
    ['compression and a claim check', [gzip, claimCheck(0)]],
  ])('the handler receives an edit under %s', async (_, plugins) => {
    const seen: Delivery<string>[] = [];
    const release = billing((delivery) => (seen.push(delivery) === 1 ? poison('wrong') : success()), {
      retryTopic: true,
    });
    const fleet = await startFleet({ ...release, plugins }, { workers: 1 });
    await fleet.run(
      fleet
        .worker(1)
        .runtime.publisher(orders)
        .publish('x'.repeat(99), { properties: { tenant: 'acme' } }),
    );
    await fleet.advanceBy(1_000);

    const edit = (dryRun: boolean) =>
      withLetters(fleet, async (letters) =>
        letters.redrive({ ids: (await listAll(letters)).map(({ id }) => id), payload: 'edited', via, dryRun }),
      );
    const storedBefore = blobs.length;
    await edit(true);
    expect(blobs).toHaveLength(storedBefore);

    await edit(false);
    await fleet.advanceBy(1_000);

    expect(seen.slice(1)).toMatchObject([{ payload: 'edited', properties: { tenant: 'acme' } }]);
  });
});
