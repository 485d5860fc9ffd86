// Workers of this release and of the last one share their idempotency records, through a deploy and a rollback.
// This release also reads the records of 1.9.0.
import Database from 'libsql';
import * as core from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import * as sqlite from 'pulsework/sqlite';
import { FakeClock } from 'pulsework/testing';
import { beforeEach, describe, expect, it } from 'vitest';
import { COMMIT_BY_VERSION, LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { releasedPackage } from '../../support/workflow/released-package.js';
import { sqliteFileForTest } from '../../support/fixtures/sqlite-file.js';

const current = { ...core, ...sqlite };
type Release = typeof current;

interface Order {
  readonly type: string;
  readonly id: string;
}

const SOURCE = 'persistent://public/default/orders';
const ttlMs = core.days(1);
const key = ({ payload }: core.Delivery<Order>): string => payload.id;
type Site = ReturnType<typeof sqliteFileForTest<Database.Database>>;

/** An earlier release leaves `scope` and `key` at their defaults, and this one takes the upgrade steps. */
const GUARDS = [undefined, 'billing'].flatMap((given) => {
  const scopeOn = (release: Release) => given ?? (release === current ? { perEventType: 'billing/charge' } : undefined);
  return [
    {
      name: `idempotent in the scope ${given ?? 'of the handler'}`,
      guardOf: (release: Release, { database }: Site): core.HandlerOptions => {
        const store = release.sqliteIdempotencyStore({ database });
        return { idempotent: release.idempotent({ store, key, scope: scopeOn(release)!, ttlMs }) };
      },
    },
    {
      name: `effects by message id in the scope ${given ?? 'of the handler'}`,
      guardOf: (release: Release, { database, file }: Site): core.HandlerOptions => {
        const store = release.sqliteEffects(release === current ? file : ({ database } as never));
        // An earlier release has no such export.
        return { effects: release.effects({ store, key: release.brokerMessageKey, scope: scopeOn(release)!, ttlMs }) };
      },
    },
  ];
});

beforeEach((context) => skipWithoutCommit(context, LAST_RELEASE));

describe.each([
  { writer: 'release 1.9.0', commits: [COMMIT_BY_VERSION['1.9.0'], 'current'] },
  { writer: 'the last release', commits: [LAST_RELEASE, 'current', LAST_RELEASE] },
  { writer: 'this release', commits: ['current', LAST_RELEASE, 'current'] },
] as const)('a record that $writer wrote', ({ commits }) => {
  it.each(GUARDS)('suppresses the duplicates of the other release, with $name', async ({ guardOf }) => {
    const releases: Release[] = await Promise.all(
      commits.map(async (commit) => (commit === 'current' ? current : releasedPackage(commit))),
    );
    const clock = new FakeClock();
    const broker = new EmbeddedBroker({ clock });
    const site = sqliteFileForTest(Database);
    const charged: string[] = [];
    const settlements: string[] = [];
    let isBusy = true;
    broker.createSubscription(SOURCE, 'retention');

    for (const [index, release] of releases.entries()) {
      const orders = release.topic<Order>('orders');
      const handler = release.defineHandler({
        name: 'charge',
        source: orders,
        subscription: 'billing',
        when: { type: 'paid' },
        retryTopic: true,
        ...guardOf(release, site),
        handle({ payload }: core.Delivery<Order>) {
          if (payload.id === 'retried' && isBusy) {
            isBusy = false;
            return release.retryAfter(core.minutes(2));
          }
          charged.push(payload.id);
          return release.success();
        },
      });
      const runtime = await release.Runtime.start({
        transport: embedded({ broker }),
        clock,
        handlers: [handler],
        plugins: [{ name: 'observer', onSettled: ({ settlement }) => void settlements.push(settlement) }],
        logger: core.consoleLogger({ level: 'silent' }),
      });
      const ids = index === 0 ? ['first', 'retried'] : [];
      const publishes = ids.map((id) => runtime.publisher(orders).publish({ type: 'paid', id }));
      await Promise.all([...publishes, clock.advanceBy(core.minutes(5))]);
      await Promise.all([runtime.drain(), clock.advanceBy(core.minutes(1))]);
      // The next release reads both originals again.
      broker.deleteSubscription(SOURCE, 'billing');
    }

    expect(charged).toEqual(['first', 'retried']);
    expect(settlements.filter((each) => each === 'acknowledge')).toHaveLength(2 * releases.length);
  });
});
