// A store whose files were removed or replaced stops confirming writes, because a restart would not find them.
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import Database from 'libsql';
import { beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { embedded } from '../../../../src/embedded.js';
import { fileAttemptStore } from '../../../../src/file.js';
import { topic, type AttemptStore } from '../../../../src/index.js';
import {
  sqliteAttemptStore,
  sqliteEffects,
  sqliteIdempotencyStore,
  sqliteMetadataStore,
  sqliteOutbox,
  sqliteStore,
} from '../../../../src/sqlite.js';
import { closedAfterTest } from '../../../support/closed-after-test.js';
import { skipWithoutUnixFeature } from '../../../support/platform.js';

type Write = (key: string) => Promise<unknown>;
const GONE = { code: 'STORE_NOT_WRITABLE', message: expect.stringContaining('removed, moved or replaced') as string };

function newFolder(): string {
  const dir = mkdtempSync(join(tmpdir(), 'pulsework-removed-'));
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }));
  return dir;
}

function databaseIn(dir: string): Database.Database {
  const database = new Database(join(dir, 'db'));
  database.pragma('journal_mode = WAL');
  onTestFinished(() => void database.close());
  return database;
}

async function attempts(store: AttemptStore): Promise<Write> {
  await store.open();
  // Closing writes too.
  onTestFinished(() => expect(store.close()).rejects.toMatchObject(GONE));
  return (key) => store.begin(key, { attempt: 1, alone: false });
}

async function broker(dir: string): Promise<Write> {
  const publisher = await closedAfterTest(embedded({ store: sqliteStore({ dir }) })).publisher('t', {
    initialSubscription: 's',
  });
  return (key) => publisher.publish({ payload: null, key, properties: {} }, publisher.nextSequenceId());
}

const STORES: Readonly<Record<string, (dir: string) => Promise<Write>>> = {
  broker,
  'file attempts': (dir) => attempts(fileAttemptStore({ path: join(dir, 'attempts') })),
  'SQLite attempts': (dir) => attempts(sqliteAttemptStore({ path: join(dir, 'db') })),
  metadata: async (dir) => {
    const store = closedAfterTest(sqliteMetadataStore({ path: join(dir, 'db') }));
    await store.open();
    return (key) => store.put(`/${key}`, new Uint8Array(1));
  },
  idempotency: async (dir) => {
    const store = closedAfterTest(sqliteIdempotencyStore({ path: join(dir, 'db') }));
    return (key) => store.claim(key, 'owner', { nowMs: 0, leaseMs: 1_000 });
  },
  effects: async (dir) => {
    const store = sqliteEffects({ path: join(dir, 'db'), driver: Database });
    await store.open();
    return async (key) => {
      const answer = await store.begin(key, { ttlMs: 1_000, waitMs: 1_000 });
      if (answer.kind === 'begun') await answer.transaction.rollback();
    };
  },
  outbox: async (dir) => {
    const database = databaseIn(dir);
    const outbox = sqliteOutbox({ database });
    await outbox.open();
    return async (key) => database.transaction(() => outbox.add(database, topic('t').message(key)))();
  },
};

beforeEach((context) => skipWithoutUnixFeature(context, 'removing open files'));

describe.each(Object.entries(STORES))('the on-disk store (%s)', (_name, open) => {
  it('rejects writes after its folder was removed, even if new files take its place', async () => {
    const dir = newFolder();
    const write = await open(dir);
    await write('before');
    const files = readdirSync(dir);

    rmSync(dir, { recursive: true });
    await expect(write('removed')).rejects.toMatchObject(GONE);

    mkdirSync(dir);
    for (const file of files) writeFileSync(join(dir, file), '');
    await expect(write('replaced')).rejects.toMatchObject(GONE);
  });
});

it('the broker rejects publishes after its write-ahead log was removed', async () => {
  const dir = newFolder();
  const publish = await broker(dir);
  for (const file of readdirSync(dir)) if (file.endsWith('-wal')) rmSync(join(dir, file));

  await expect(publish('lost')).rejects.toMatchObject(GONE);
});
