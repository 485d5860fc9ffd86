// `effects` handlers when a commit response is lost, the database is down, or a success arrives after the timeout. Each
// test runs on the last attempt, so a wrong decision produces a dead letter.
import { describe, expect, it, onTestFinished } from 'vitest';
import {
  PulseworkError,
  brokerMessageKey,
  defineHandler,
  effects,
  fixedBackoff,
  on,
  poison,
  success,
  topic,
  type Delivery,
  type EffectStore,
  type HandlerOptions,
  type Outcome,
} from 'pulsework';
import { memoryOutbox, type FakeClock, type MemoryOutboxTransaction } from 'pulsework/testing';
import { World } from '../../support/fixtures/runtime-world.js';

interface Order {
  readonly id: number;
}

type Store = EffectStore<MemoryOutboxTransaction>;
type Transaction = Parameters<Parameters<typeof commitsBy>[0]>[0];

const orders = topic<Order>('orders');

function unreachable(): PulseworkError {
  return new PulseworkError('STORE_UNREACHABLE', 'store "memory": its server is gone, played');
}

function unknownCommit(): PulseworkError {
  return new PulseworkError('STORE_COMMIT_UNKNOWN', 'store "memory": the connection was lost, played');
}

/** A store whose commits do what `commit` does with the real one. */
function commitsBy(commit: (transaction: { readonly commit: () => Promise<void> }) => Promise<void>) {
  return (inner: Store): Store => ({
    name: 'memory',
    open: () => inner.open(),
    begin: async (...args) => {
      const answer = await inner.begin(...args);
      if (answer.kind !== 'begun') return answer;
      const { transaction } = answer;
      return {
        kind: 'begun',
        transaction: {
          tx: transaction.tx,
          commit: (outcome) => commit({ commit: () => transaction.commit(outcome) }),
          rollback: () => transaction.rollback(),
        },
      };
    },
  });
}

/** The first commit does what `commit` does, the others what they do. */
function firstCommitBy(commit: (transaction: Transaction) => Promise<void>): (inner: Store) => Store {
  let commits = 0;
  return commitsBy((transaction) => (++commits === 1 ? commit(transaction) : transaction.commit()));
}

interface Setting {
  readonly store?: (inner: Store, clock: FakeClock) => Store;
  readonly handle?: (clock: FakeClock) => Outcome | Promise<Outcome>;
  readonly more?: Partial<HandlerOptions>;
}

/** One order, which may be delivered once: whatever spends an attempt makes it a dead letter. */
async function ordered({ store = (inner) => inner, handle = () => success(), more = {} }: Setting) {
  const world = new World();
  onTestFinished(() => world.end());
  const written: number[] = [];
  let runs = 0;
  const inner = memoryOutbox({ clock: world.clock }).effects();
  const billing = effects<MemoryOutboxTransaction, Order>({
    key: brokerMessageKey,
    scope: 'inbox',
    store: store(inner, world.clock),
    ttlMs: 3_600_000,
  });
  const handler = defineHandler({
    ...{ name: 'Billing.charge', source: orders, subscription: 'billing', effects: billing },
    redelivery: { maxDeliveries: 1, backoff: fixedBackoff(1_000) },
    ...more,
    handle: (order: Delivery<Order>) => {
      runs += 1;
      billing.transaction(order).onCommit(() => written.push(order.payload.id));
      return handle(world.clock);
    },
  });
  const runtime = await world.start({ handlers: [handler], callTimeoutMs: 30_000 });
  await world.publish('orders', { id: 1 });
  return {
    ...{ world, runtime, written, inner },
    runs: () => runs,
    facts: async () => ({
      written,
      runs,
      deadLetters: (await world.deadLetters('orders', 'billing')).length,
      backlog: world.backlog('orders', 'billing'),
    }),
  };
}

const never = (): Promise<never> => new Promise(() => undefined);

const lostAnswers: readonly (readonly [string, (transaction: Transaction) => Promise<void>])[] = [
  [
    'is lost',
    async (transaction) => {
      await transaction.commit();
      throw unknownCommit();
    },
  ],
  [
    'never arrives',
    async (transaction) => {
      await transaction.commit();
      return never();
    },
  ],
  [
    'is an error without a code',
    async (transaction) => {
      await transaction.commit();
      throw new Error('socket hang up');
    },
  ],
];

describe('a transactional inbox commit', () => {
  it.each(lostAnswers)(
    'whose response %s is applied once, and the retried message is acknowledged without a second handler call',
    async (_name, commit) => {
      const { world, facts } = await ordered({ store: firstCommitBy(commit) });
      await world.clock.advanceBy(120_000);
      expect(await facts()).toEqual({ written: [1], runs: 1, deadLetters: 0, backlog: 0 });
      expect(world.reports.map(({ outcome, attempt }) => [outcome, attempt])).toEqual([
        ['defer', 1],
        ['success', 1],
      ]);
      expect(world.log).toContainEqual(
        expect.objectContaining({
          level: 'warn',
          message: expect.stringContaining('did not confirm the commit'),
        }),
      );
    },
  );

  it('a commit that gets no response and was not applied makes the handler run again without counting an attempt', async () => {
    const { world, facts } = await ordered({ store: firstCommitBy(() => Promise.reject(unknownCommit())) });
    await world.clock.advanceBy(10_000);
    expect(await facts()).toEqual({ written: [1], runs: 2, deadLetters: 0, backlog: 0 });
  });

  it('a commit that fails with a definite error counts as a failed delivery attempt', async () => {
    const full = new PulseworkError('STORE_FULL', 'store "memory": no room, played');
    const { world, facts } = await ordered({ store: firstCommitBy(() => Promise.reject(full)) });
    await world.clock.advanceBy(10_000);
    expect(await facts()).toEqual({ written: [], runs: 1, deadLetters: 1, backlog: 0 });
  });
});

/** A database that cannot be reached from `down.on` to `down.off`. */
function reachable(down: { is: boolean }): (inner: Store) => Store {
  return (inner) => ({
    name: 'memory',
    open: () => inner.open(),
    begin: (...args) => (down.is ? Promise.reject(unreachable()) : inner.begin(...args)),
  });
}

describe('a transactional inbox database', () => {
  it('a database outage pauses the subscription until the database recovers, and the wait does not count as a delivery attempt', async () => {
    const down = { is: true };
    const { world, runtime, facts } = await ordered({ store: reachable(down) });
    await world.clock.advanceBy(600_000);
    expect(runtime.health()[0]).toMatchObject({ dependenciesDown: ['memory'], pausedBy: ['outage'] });
    expect(await facts()).toMatchObject({ runs: 0, deadLetters: 0, backlog: 1 });
    down.is = false;
    await world.clock.advanceBy(120_000);
    expect(await facts()).toEqual({ written: [1], runs: 1, deadLetters: 0, backlog: 0 });
    expect(runtime.health()[0]).toMatchObject({ dependenciesDown: [], pausedBy: [] });
  });

  it('that goes down right after a commit causes neither a second handler run nor a dead letter', async () => {
    const down = { is: false };
    const commitsAndGoesDown = firstCommitBy(async (transaction) => {
      await transaction.commit();
      down.is = true;
      throw unknownCommit();
    });
    const { world, facts } = await ordered({ store: (inner) => reachable(down)(commitsAndGoesDown(inner)) });
    await world.clock.advanceBy(600_000);
    down.is = false;
    await world.clock.advanceBy(120_000);
    expect(await facts()).toEqual({ written: [1], runs: 1, deadLetters: 0, backlog: 0 });
  });

  it('that holds an outcome in a newer format leaves the message unacknowledged, neither handled nor dead-lettered', async () => {
    const recorded = { version: 3, kind: 'success', messages: [] } as never;
    const { world, runtime, facts } = await ordered({
      store: (inner) => ({
        ...{ name: 'memory', open: () => inner.open() },
        begin: () => Promise.resolve({ kind: 'recorded', outcome: recorded }),
      }),
    });
    await world.clock.advanceBy(600_000);
    expect(runtime.health()[0]).toMatchObject({ pausedBy: [], kept: 1 });
    expect(world.log.some(({ message }) => message.includes('cannot read the recorded outcome'))).toBe(true);
    expect(await facts()).toMatchObject({ runs: 0, deadLetters: 0, backlog: 1 });
  });

  it.each([
    ['onError', { onError: [on(PulseworkError, (error) => poison(error))] }, 1, []],
    ['outage', { outage: [{ dependency: 'billing database', errors: [PulseworkError] }] }, 0, ['billing database']],
  ])(
    "that is unreachable raises an error that the handler's %s rules turn into a dead letter or a dependency outage",
    async (_rule, more, deadLetters, dependenciesDown) => {
      const { world, runtime, facts } = await ordered({ store: reachable({ is: true }), more });
      await world.clock.advanceBy(10_000);
      expect(await facts()).toMatchObject({ runs: 0, deadLetters });
      expect(runtime.health()[0]).toMatchObject({ dependenciesDown });
    },
  );
});

describe('a handler with a transactional inbox (`effects`) and a timeout', () => {
  const after = (clock: FakeClock, ms: number): Promise<void> =>
    new Promise((resolve) => void clock.setTimer(ms, resolve));

  it.each([
    ['before the run is abandoned', 1_500],
    ['after the run is abandoned', 10_000],
  ])('is rolled back and fails with HANDLER_TIMED_OUT if it returns success too late (%s)', async (_name, handleMs) => {
    let key = '';
    const { world, inner, facts } = await ordered({
      store: (real) => ({
        ...{ name: 'memory', open: () => real.open() },
        begin: (asked, times) => real.begin((key = asked), times),
      }),
      handle: async (clock) => {
        await after(clock, handleMs);
        return success();
      },
      more: { timeoutMs: 1_000 },
    });
    await world.clock.advanceBy(60_000);
    expect(await facts()).toEqual({ written: [], runs: 1, deadLetters: 1, backlog: 0 });
    expect(world.reports[0]?.failure?.error).toMatchObject({ code: 'HANDLER_TIMED_OUT' });
    expect(await inner.begin(key, { ttlMs: 1, waitMs: 1 })).toMatchObject({ kind: 'begun' });
  });

  it('succeeds if its commit starts in time but ends after the timeout', async () => {
    const store = (inner: Store, clock: FakeClock): Store =>
      commitsBy(async (transaction) => {
        await after(clock, 20_000);
        await transaction.commit();
      })(inner);
    const { world, facts } = await ordered({ store, more: { timeoutMs: 1_000 } });
    await world.clock.advanceBy(60_000);
    expect(await facts()).toEqual({ written: [1], runs: 1, deadLetters: 0, backlog: 0 });
  });

  it('does not count the wait for a transaction towards the timeout', async () => {
    const store = (inner: Store, clock: FakeClock): Store => ({
      name: 'memory',
      open: () => inner.open(),
      begin: async (...args) => {
        await after(clock, 20_000);
        return inner.begin(...args);
      },
    });
    const { world, facts } = await ordered({
      store,
      handle: async (clock) => {
        await after(clock, 900);
        return success();
      },
      more: { timeoutMs: 1_000 },
    });
    await world.clock.advanceBy(60_000);
    expect(await facts()).toEqual({ written: [1], runs: 1, deadLetters: 0, backlog: 0 });
  });
});
