// The drills that release or skip a message which blocks its key.
import assert from 'node:assert/strict';
import type { Drill } from '../../drill.js';
import type { Site } from '../../site.js';

const HEADING = 'A failing message blocks its key';
const service = new URL('../../services/message-handlers.ts', import.meta.url);
const ACCOUNT = 'account-7';

async function book(site: Site, account: string, bookings: readonly string[]): Promise<void> {
  for (const booking of bookings) await site.publish('bookings', booking, { key: account });
}

function keepBooking(site: Site) {
  return site.keepBusy({ send: (id) => book(site, id, ['credit', 'debit']), effects: ['credit', 'debit'] });
}

/** Waits until `status` reports the booking's last failure. @returns the id of its message */
async function untilBlockedBy(site: Site, booking: string, attempts: number): Promise<string> {
  await site.until(`attempt ${attempts} of ${booking}`, () => site.ledger.attemptsOf(booking, ACCOUNT) === attempts);
  let messageId: string | undefined;
  await site.until(`a key that ${booking} blocks`, async () => {
    const lines = (await site.run('pulsework status', { mayFail: true })).split('\n');
    const line = lines.find((text) => text.includes(ACCOUNT) && text.includes(`${booking} has failed`));
    messageId = line?.match(/\d+:\d+:-?\d+(:\d+)?/)?.[0];
    return messageId !== undefined;
  });
  return messageId!;
}

const release: Drill = {
  title: 'a released key books each message once and in order, also after a release that came too early',
  sections: [HEADING],
  service,
  async run(site) {
    const block = site.section(HEADING).block(0);
    await site.startWorker();
    keepBooking(site);
    const endFailures = site.ledger.disturb('second', 'fails');
    await book(site, ACCOUNT, ['first', 'second', 'third']);
    await untilBlockedBy(site, 'second', 2);

    await site.paste(block);
    await untilBlockedBy(site, 'second', 4);
    await site.expectEffects({ [ACCOUNT]: ['first'] });

    endFailures();
    await site.run('pulsework pause Ledger.book');
    await site.paste(block);
    await site.paste(block, { mayFail: true });
    await site.run('pulsework resume Ledger.book');
    await site.expectEffects({ [ACCOUNT]: ['first', 'second', 'third'] });
    await site.paste(block, { mayFail: true });
    await book(site, ACCOUNT, ['fourth']);
    await site.expectEffects({ [ACCOUNT]: ['first', 'second', 'third', 'fourth'] });
  },
};

const skip: Drill = {
  title: "a repeated skip spares the key's next blocked message, unless it names the key",
  sections: [HEADING],
  service,
  async run(site) {
    const section = site.section(HEADING);
    const block = section.block(1);
    await site.startWorker();
    keepBooking(site);
    site.ledger.disturb('broken', 'fails');
    const endFailures = site.ledger.disturb('valid', 'fails');
    await book(site, ACCOUNT, ['broken', 'valid', 'last']);
    const variables = { MESSAGE_ID: await untilBlockedBy(site, 'broken', 2) };

    await site.paste(block, { variables });
    await untilBlockedBy(site, 'valid', 2);
    await site.paste(block, { variables, mayFail: true });
    endFailures();
    await site.paste(section.block(0), { mayFail: true });
    await site.expectEffects({ [ACCOUNT]: ['valid', 'last'] });
    assert.equal(await site.countLetters('bookings', 'ledger'), 1);

    await book(site, ACCOUNT, ['broken', 'final']);
    await untilBlockedBy(site, 'broken', 4);
    const byKey = await site.run(`pulsework skip Ledger.book ${ACCOUNT} --yes 2>&1`, { mayFail: true });
    await site.expectEffects({ [ACCOUNT]: ['valid', 'last'] });
    const [, messageId] = /that key is blocked by (\S+)/.exec(byKey) ?? [];
    await site.run(`pulsework skip Ledger.book ${messageId} --yes`);
    await site.expectEffects({ [ACCOUNT]: ['valid', 'last', 'final'] });
    await site.untilLetters('bookings', 'ledger', 2);
  },
};

export const BLOCKED_KEYS: readonly Drill[] = [release, skip];
