// The drill that retries and drops the outbox messages that the broker has rejected.
import pg from 'pg';
import { topic } from 'pulsework';
import { postgresOutbox } from 'pulsework/postgres';
import type { Drill } from '../../drill.js';
import type { Site } from '../../site.js';

const HEADING = 'Outbox messages are not published';
const bookings = topic<{ booking: string; attachment: string }>('bookings');
const TOPIC_LIMIT_BYTES = 10_000;
const ABOVE_BROKER_LIMIT_BYTES = 6_000_000;

type Book = (account: string, booking: string, attachmentBytes?: number) => Promise<void>;

/** Adds bookings to the outbox, as an API does. */
async function openApi(site: Site): Promise<Book> {
  const pool = new pg.Pool({ connectionString: site.servers.databaseUrl }).on('error', () => undefined);
  site.atEnd(() => pool.end());
  const outbox = postgresOutbox({ pool });
  await outbox.open();
  return async (account, booking, attachmentBytes = 0) => {
    const message = bookings.message({ booking, attachment: 'x'.repeat(attachmentBytes) }, { key: account });
    const client = await pool.connect();
    try {
      await client.query('BEGIN');
      await outbox.add(client, message);
      await client.query('COMMIT');
    } finally {
      client.release();
    }
  };
}

/** @returns the ids of the rejected messages, oldest first */
async function untilRejected(site: Site, count: number): Promise<string[]> {
  let ids: string[] = [];
  await site.until(`${count} rejected messages`, async () => {
    ids = (await site.json<{ id: string }>('pulsework outbox list --json')).map(({ id }) => id);
    return ids.length === count;
  });
  return ids;
}

export const REJECTED_ROWS: Drill = {
  title: 'a rejected outbox message is published once after its retry, and a repeated drop deletes only its own',
  sections: [HEADING],
  service: new URL('../../services/stalling-billing.ts', import.meta.url),
  async run(site) {
    const section = site.section(HEADING);
    const { admin, namespace } = site.servers;
    const fullName = `persistent://${namespace}/bookings`;
    await admin.createTopic(fullName);
    await admin.topicPolicy(fullName, 'maxMessageSize', TOPIC_LIMIT_BYTES);
    await site.startWorker();
    const book = await openApi(site);
    site.keepBusy({ send: (id) => book(id, 'credit'), effects: ['credit'] });
    await book('account-1', 'large', 2 * TOPIC_LIMIT_BYTES);
    await book('account-1', 'next');
    await untilRejected(site, 1);

    // A retry before the fix leaves the message in the outbox.
    await site.paste(section.block(0));
    const [fixable] = await untilRejected(site, 1);
    await site.expectEffects({ 'account-1': [] });

    await book('account-2', 'huge', ABOVE_BROKER_LIMIT_BYTES);
    await book('account-2', 'large', 2 * TOPIC_LIMIT_BYTES);
    await book('account-2', 'next');
    const [, huge] = await untilRejected(site, 2);
    await site.paste(section.block(1), { variables: { ID: huge! } });
    await untilRejected(site, 2);
    await site.paste(section.block(1), { variables: { ID: huge! }, mayFail: true });
    section.requireWarning('The message is then never published', section.block(1));

    await admin.topicPolicy(fullName, 'maxMessageSize', 10 * TOPIC_LIMIT_BYTES);
    await site.pasteTwice(section.block(0));
    await site.paste(section.block(1), { variables: { ID: fixable! }, mayFail: true });
    await book('account-1', 'last');
    await book('account-2', 'last');
    await site.expectEffects({ 'account-1': ['large', 'next', 'last'], 'account-2': ['large', 'next', 'last'] });
    await untilRejected(site, 0);
  },
};
