// The end-to-end encryption of docs/guides/start/connecting.md on three workers.
import { generateKeyPairSync } from 'node:crypto';
import { consoleLogger, poison, retryAfter, topic } from 'pulsework';
import { DeadLetters, startApplication, type PulseworkConfig, type RunningApplication } from 'pulsework/operations';
import { wire } from 'pulsework/wire';
import { expect, onTestFinished } from 'vitest';
import { ORDERS, billing, collectInto, distinct } from '../support/shop.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';

const newKey = () =>
  generateKeyPairSync('ec', {
    namedCurve: 'P-256',
    publicKeyEncoding: { type: 'spki', format: 'pem' },
    privateKeyEncoding: { type: 'sec1', format: 'pem' },
  });
const KEYS = { old: newKey(), next: newKey() };
type KeyName = keyof typeof KEYS;

function openShop(pulsar: SharedPulsar) {
  const prefix = pulsar.newTopic('encrypted');
  const common = { topics: (name: string) => `${prefix}-${name}`, logger: consoleLogger({ level: 'silent' }) };
  const connect = (names: KeyName[], part: 'publicKey' | 'privateKey' = 'privateKey') =>
    wire({
      serviceUrl: pulsar.serviceUrl,
      encryptionKeys: Object.fromEntries(names.map((name) => [name, KEYS[name][part]])),
    });
  const workers: RunningApplication[] = [];
  onTestFinished(async () => {
    await Promise.all(workers.map(({ runtime }) => runtime.close()));
  });
  return {
    async deploy(config: PulseworkConfig, keys: KeyName[]) {
      for (let replaced = 0; replaced < 3; replaced++) {
        if (workers.length === 3) await workers.shift()!.runtime.drain();
        workers.push(await startApplication({ ...config, ...common }, connect(keys)));
      }
    },
    async place(placed: string[], key: KeyName) {
      const { runtime } = await startApplication({ ...common, handlers: [] }, connect([key], 'publicKey'));
      const publisher = runtime.publisher(topic<string>('orders', { producer: { encryptWith: [key] } }));
      await Promise.all(placed.map((id) => publisher.publish(id)));
      await runtime.close();
    },
    letters: (config: PulseworkConfig, keys: KeyName[]) =>
      new DeadLetters({ ...config, ...common, transport: closedAfterTest(connect(keys)) }),
  };
}

async function listAll(letters: DeadLetters) {
  const all = [];
  for await (const letter of letters.list()) all.push(letter);
  return all;
}

test('retries and dead letters stay encrypted through a key rotation, and a redrive charges them', async ({
  pulsar,
}) => {
  const charged: string[] = [];
  const shop = openShop(pulsar);
  const failing = billing(({ attempt }) => (attempt === 1 ? retryAfter(500) : poison('a bug')), { retryTopic: true });
  const fixed = billing(collectInto(charged), { retryTopic: true });
  await shop.deploy(failing, ['old']);
  await shop.place(ORDERS.slice(0, 4), 'old');
  await shop.deploy(failing, ['old', 'next']);
  await shop.place(ORDERS.slice(4), 'next');

  const letters = shop.letters(fixed, ['old', 'next']);
  await expect
    .poll(async () => distinct((await listAll(letters)).map(({ payload }) => String(payload))))
    .toEqual(ORDERS);
  const withoutKeys = await listAll(shop.letters(fixed, []));
  expect(withoutKeys.length).toBeGreaterThanOrEqual(ORDERS.length);
  expect(withoutKeys.map(({ bytes }) => Buffer.from(bytes ?? []).toString()).join()).not.toContain('order-0');
  await shop.deploy(fixed, ['old', 'next']);
  await letters.redrive();
  await expect.poll(() => distinct(charged)).toEqual(ORDERS);
});

test("with deadLetter: 'block', orders that arrive before their key are charged once a deploy adds it", async ({
  pulsar,
}) => {
  const charged: string[] = [];
  const shop = openShop(pulsar);
  const config = billing(collectInto(charged), { deadLetter: 'block' });
  await shop.deploy(config, ['old']);
  await shop.place(ORDERS.slice(0, 5), 'next');
  await shop.place(ORDERS.slice(5), 'old');
  await expect.poll(() => distinct(charged)).toEqual(ORDERS.slice(5));
  await shop.deploy(config, ['old', 'next']);
  await expect.poll(() => distinct(charged)).toEqual(ORDERS);
});
