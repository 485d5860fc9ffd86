// The commands that change messages, handlers and files.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { topic } from 'pulsework';
import { memoryOutbox } from 'pulsework/testing';
import { expect } from 'vitest';
import type { Prepared, RepeatCase } from './case.js';
import type { Shop } from './shop.js';

const untilEffects = ({ ledger }: Shop, count: number) => expect.poll(() => ledger.effects).toHaveLength(count);
const untilRefusals = ({ ledger }: Shop, count: number) => expect.poll(() => ledger.refusals).toHaveLength(count);

async function letterIdsOf({ run }: Shop): Promise<string[]> {
  return ((await run('dead-letters list --json')).json() as { id: string }[]).map(({ id }) => id);
}

/** @returns the ids of the letters */
async function deadLetters(shop: Shop, ...payloads: string[]): Promise<string[]> {
  shop.ledger.down.add('mail');
  for (const payload of payloads) await shop.publish('mail', payload);
  await expect.poll(() => letterIdsOf(shop)).toHaveLength(payloads.length);
  shop.ledger.down.clear();
  return letterIdsOf(shop);
}

/** Two messages have the key `k`. @returns the id of the first, which blocks it */
async function blockedKey(shop: Shop): Promise<string> {
  shop.ledger.down.add('book');
  for (const payload of ['a', 'b']) await shop.publish('book', payload);
  const idOf = async () => /blocked by message (\S+)/.exec((await shop.run('status')).stdout)?.[1];
  await expect.poll(idOf).toBeDefined();
  return (await idOf())!;
}

async function billed(shop: Shop): Promise<void> {
  await shop.publish('bill', 'a');
  const dryRun = () => shop.run('replay --handler bill --since 1h --dry-run');
  await expect.poll(async () => (await dryRun()).stdout).toContain('Would replay 1 message');
}

/** The second rejected message stays, and the worker that starts at the end publishes what the command has queued. */
async function rejectedOutboxMessages(shop: Shop, flags: string): Promise<Prepared> {
  const outbox = memoryOutbox();
  const tx = outbox.begin();
  outbox.add(tx, ...['a', 'b'].map((key) => topic('mail').message(key, { key })));
  tx.commit();
  const lead = (await outbox.store.lead())!;
  const rows = await lead.claim({ limit: 10, exceptTopics: [], nowMs: 0 });
  for (const { id } of rows) await lead.refuse(id, { reason: 'too large', nowMs: 0 });
  await lead.end();
  const finish = async (): Promise<void> => {
    expect(await outbox.refused({ limit: 10 })).toMatchObject([{ id: rows[1]!.id }]);
    await shop.startWorker({ outbox });
  };
  return { args: `${rows[0]!.id}${flags}`, config: { outbox }, finish };
}

export const MESSAGE_CASES: readonly RepeatCase[] = [
  {
    command: 'init',
    prepare: async ({ cwd }) => ({
      args: 'project --template minimal',
      finish: async () => expect(existsSync(join(cwd, 'project/package.json'))).toBe(true),
    }),
    effects: [],
  },
  {
    command: 'publish',
    variant: 'adds a message each time',
    prepare: async () => ({ args: 'mail --data "a"' }),
    effects: ['mail a', 'mail a'],
  },
  {
    command: 'pause',
    prepare: async (shop) => ({
      args: 'mail',
      async finish() {
        await shop.publish('mail', 'a');
        expect(shop.runtime.health()).toContainEqual(
          expect.objectContaining({ subscription: 'mail', state: 'paused' }),
        );
        await shop.run('resume mail');
      },
    }),
    effects: ['mail a'],
  },
  {
    command: 'resume',
    async prepare(shop) {
      await shop.run('pause mail');
      await shop.publish('mail', 'a');
      return { args: 'mail', untilApplied: () => untilEffects(shop, 1) };
    },
    effects: ['mail a'],
  },
  {
    command: 'release',
    async prepare(shop) {
      await blockedKey(shop);
      shop.ledger.down.clear();
      return { args: 'book k', untilApplied: () => untilEffects(shop, 2) };
    },
    effects: ['book a', 'book b'],
  },
  {
    command: 'skip',
    prepare: async (shop) => ({
      args: `book ${await blockedKey(shop)} --yes`,
      untilApplied: () => untilRefusals(shop, 2),
      async finish() {
        await untilRefusals(shop, 2);
        shop.ledger.down.clear();
        await expect.poll(() => shop.runtime.subscription('book', 'book').release('k')).toBe(true);
      },
    }),
    effects: ['book b'],
  },
  {
    command: 'replay',
    prepare: (shop) => billed(shop).then(() => ({ args: '--handler bill --since 1h --again --replay-id fix --yes' })),
    effects: ['bill a', 'bill a'],
  },
  {
    command: 'erase-outcomes',
    prepare: (shop) =>
      billed(shop).then(() => ({ args: '--handler bill a --yes', finish: () => shop.publish('bill', 'a') })),
    effects: ['bill a'],
  },
  {
    command: 'retries run',
    async prepare(shop) {
      shop.ledger.down.add('hook');
      await shop.publish('hook', 'a');
      await expect.poll(async () => (await shop.run('retries list hook')).stdout).toContain('retry-topic');
      shop.ledger.down.clear();
      return { args: 'hook --yes', untilApplied: () => untilEffects(shop, 1) };
    },
    effects: ['hook a'],
  },
  {
    command: 'dead-letters redrive',
    prepare: (shop) => deadLetters(shop, 'a').then(() => ({ args: '--all --yes' })),
    effects: ['mail a'],
  },
  {
    command: 'dead-letters purge',
    prepare: async (shop) => ({
      args: `${(await deadLetters(shop, 'a', 'a'))[0]} --yes`,
      finish: () => shop.run('dead-letters redrive --all --yes'),
    }),
    effects: ['mail a'],
  },
  {
    command: 'dead-letters import',
    async prepare(shop) {
      await deadLetters(shop, 'a');
      await shop.run('dead-letters export --output letters.ndjson');
      await shop.run('dead-letters purge --all --yes');
      return { args: 'letters.ndjson', finish: () => shop.run('dead-letters redrive --all --yes') };
    },
    effects: ['mail a'],
  },
  { command: 'outbox retry', prepare: (shop) => rejectedOutboxMessages(shop, ''), effects: ['mail a'] },
  { command: 'outbox drop', prepare: (shop) => rejectedOutboxMessages(shop, ' --yes'), effects: [] },
];
