// Returned messages of transactional steps, also beside workers of the last release.
import { PulseworkError, days, hours, minutes, seconds } from 'pulsework';
import { sqliteEffects, type SqliteDatabase } from 'pulsework/sqlite';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import type { EffectStore } from '../../../src/ports/effect-store.js';
import { toSqliteConnection } from '../../../src/stores/sqlite/database/sqlite-driver.js';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { running, startFleet } from '../../stories/support/story.js';
import { sqliteDrivers } from '../../support/fixtures/metadata-places.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { current, twoReleases } from '../../support/workflow/two-releases.js';
import { charged, entriesOf, ledger, refunded } from './ledger-kit.js';
import { sqliteFileForTest } from '../../support/fixtures/sqlite-file.js';

const ORDER = { name: 'order', version: 1, input: z.null(), publishes: [ledger] };
const START = { id: 'A', input: null };

/** A database whose connection can break between a commit and its answer. */
async function openBank() {
  const { database, file } = sqliteFileForTest(sqliteDrivers['libsql']!);
  database.exec('CREATE TABLE entries (entry TEXT)');
  const direct: EffectStore<object> = sqliteEffects(file);
  await direct.open();
  const link = { breaksAtCommit: false, isBroken: false };
  const effects: EffectStore<object> = {
    name: direct.name,
    open: () => direct.open(),
    begin: async (key, times) => {
      if (link.isBroken) throw new PulseworkError('STORE_UNREACHABLE', 'no connection');
      const answer = await direct.begin(key, times);
      if (answer.kind !== 'begun') return answer;
      const { transaction } = answer;
      const commit: typeof transaction.commit = async (outcome) => {
        await transaction.commit(outcome);
        link.isBroken = link.breaksAtCommit;
        if (link.isBroken) throw new PulseworkError('STORE_COMMIT_UNKNOWN', 'no answer');
      };
      return { kind: 'begun', transaction: { tx: transaction.tx, commit, rollback: () => transaction.rollback() } };
    },
  };
  return {
    direct,
    effects,
    link,
    repair: () => Object.assign(link, { breaksAtCommit: false, isBroken: false }),
    write: (tx: object, entry: string) => void (tx as SqliteDatabase).exec(`INSERT INTO entries VALUES ('${entry}')`),
    read: () =>
      toSqliteConnection(database)
        .prepare('SELECT entry FROM entries')
        .all()
        .map(({ entry }) => entry),
  };
}

type Bank = Awaited<ReturnType<typeof openBank>>;

function debit(flow: ExtendedFlow, { effects, write }: Bank, payment: string = 'p1'): Promise<string> {
  return flow.step('debit', (step) => (write(step.tx, 'debit'), charged(step, payment)), {
    effects,
    compensate: (done, { tx }) => (write(tx, 'credit'), refunded(done)),
  });
}

describe('a transactional step', () => {
  const releaseOf = (bank: Bank, payment?: string) =>
    running(
      defineWorkflow({
        ...ORDER,
        run: (flow) => debit(flow, bank, payment).then(() => flow.sleep('deliver', days(1))),
      }),
    );

  async function startOrder(bank: Bank, payment?: string) {
    const fleet = await startFleet(releaseOf(bank, payment), { workers: 1 });
    await fleet.workflows.start('order', START);
    await fleet.advanceBy(seconds(10));
    return { fleet, handle: () => fleet.workflows.handle('order', 'A') };
  }

  it('publishes the messages of a commit whose answer was lost, also after a cancellation', async () => {
    const bank = await openBank();
    bank.link.breaksAtCommit = true;
    const { fleet, handle } = await startOrder(bank);
    await handle().cancel();
    expect(entriesOf(fleet)).toEqual([]);

    bank.repair();
    await fleet.advanceBy(hours(1));

    expect(bank.read()).toEqual(['debit', 'credit']);
    expect(entriesOf(fleet)).toEqual(['charge p1', 'refund p1']);
  });

  it('commits nothing if its message cannot be sent', async () => {
    const bank = await openBank();
    const { fleet, handle } = await startOrder(bank, 'x'.repeat(30));
    expect((await handle().describe())?.status).toBe('blocked');
    expect(bank.read()).toEqual([]);

    await fleet.deploy(releaseOf(bank));
    await fleet.advanceBy(hours(1));

    expect(bank.read()).toEqual(['debit']);
    expect(entriesOf(fleet)).toEqual(['charge p1']);
  });

  it('publishes in a retry what the terminated run had committed', async () => {
    const bank = await openBank();
    bank.link.breaksAtCommit = true;
    const { fleet, handle } = await startOrder(bank);
    await handle().terminate();
    await fleet.advanceBy(minutes(1));
    bank.repair();

    await handle().retry();
    await fleet.advanceBy(hours(1));

    expect(bank.read()).toEqual(['debit']);
    expect(entriesOf(fleet)).toEqual(['charge p1']);
  });

  it('does the same for its compensation', async () => {
    const bank = await openBank();
    const { fleet, handle } = await startOrder(bank);
    bank.link.breaksAtCommit = true;
    await handle().cancel();
    await fleet.advanceBy(seconds(10));
    await handle().terminate();
    await fleet.advanceBy(minutes(1));
    bank.repair();

    await handle().retry();
    await fleet.advanceBy(hours(1));

    expect(bank.read()).toEqual(['debit', 'credit', 'debit']);
    expect(entriesOf(fleet)).toEqual(['charge p1', 'refund p1', 'charge p1']);
  });
});

it.for(['an upgrade', 'a rollback'])(
  'the messages of a commit whose answer was lost are published after %s',
  async (direction, context) => {
    skipWithoutCommit(context, LAST_RELEASE);
    const bank = await openBank();
    bank.link.breaksAtCommit = true;
    const { old, clock, addWorker, addClient, watchTopic } = await twoReleases((release) => {
      const announced = release.topic<string>(ledger.name);
      const write = ({ tx }: { readonly tx: object }) => (
        bank.write(tx, 'debit'),
        release.success(announced.message('debit'))
      );
      const run = (flow: ExtendedFlow) => flow.step('debit', write, { effects: bank.effects });
      return [release.defineWorkflow({ ...ORDER, publishes: [announced], run })];
    }, LAST_RELEASE);
    const [before, after] = direction === 'an upgrade' ? [old, current] : [current, old];
    const client = await addClient();
    const entries = await watchTopic(ledger);
    const worker = await addWorker(before);
    await Promise.all([client.start('order', START), clock.advanceBy(seconds(10))]);
    await worker.stop();
    expect([bank.read(), entries]).toEqual([['debit'], []]);

    bank.repair();
    await addWorker(after);
    await clock.advanceBy(minutes(5));

    expect((await client.describe('order', 'A'))?.status).toBe('completed');
    expect([bank.read(), entries]).toEqual([['debit'], ['debit']]);
  },
);
