// An edited dead letter reaches its handler as it was typed, or the edit is rejected.
import { gunzipSync, gzipSync } from 'node:zlib';
import type { Plugin } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { expect, it } from 'vitest';
import { parseJsonInput } from '../../../src/operations/json-input.js';
import { DeadLetterWorld, listAll } from '../../support/fixtures/dead-letter-world.js';

async function letterWith(stored: string | Buffer, onReceive: NonNullable<Plugin['onReceive']>) {
  const { broker } = embedded();
  const world = new DeadLetterWorld(() => embedded({ broker }));
  const publisher = await world.transport().publisher(world.queue, { initialSubscription: 'billing' });
  await publisher.publish({ payload: Buffer.from(stored), properties: { REAL_TOPIC: world.source } }, 0);
  const letters = world.letters(undefined, { plugins: [{ name: 'payloads', onReceive }] });
  const ids = (await listAll(letters)).map(({ id }) => id);
  return { world, letters, edit: (payload: unknown) => letters.redrive({ ids, payload }) };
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

it('an edit that a compression plugin could not read is rejected', async () => {
  const { world, edit } = await letterWith(gzipSync('1'), ({ message }) => gunzipSync(message.payload!));

  await expect(edit(2)).rejects.toThrow('plugin "payloads" transforms this payload');

  expect(world.runs).toEqual([]);
});

it.each([2, Buffer.from('2')])('an edit that a claim check plugin would ignore is rejected', async (payload) => {
  const { letters, edit } = await letterWith('{}', () => Buffer.from('1'));

  await expect(edit(payload)).rejects.toThrow('would not receive the edit');

  expect(await listAll(letters)).toHaveLength(1);
});
