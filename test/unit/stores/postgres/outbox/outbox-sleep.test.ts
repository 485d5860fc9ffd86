// A seeded model of the locks that let a busy outbox stop notifying. The leader's side is the real one. The model plays
// the server, the writers and the relay's loop, which has no slow poll here: a row that would need it is never claimed.
import { FakeClock } from 'pulsework/testing';
import { describe, expect, test } from 'vitest';
import type { Timers } from '../../../../../src/core/base/async/timers.js';
import { OFFER_LOCKS, OutboxSleep, SLEEP_LOCK } from '../../../../../src/stores/postgres/outbox/outbox-sleep.js';
import { scattered } from '../../../../support/seeded.js';

const SEEDS = Array.from({ length: 200 }, (_, seed) => seed);
const STEPS_PER_PHASE = 150;
const PHASES = 8;
/** Far more than a leader needs to fall asleep. */
const STEPS_TO_SETTLE = 300;

/** Mistakes in the protocol, which show that the model can fail. */
type Flaw = 'a silent writer keeps no lock' | 'locks are released before the commit' | 'writers need no offer';

/** Runs one atomic action at a time, so that the seed decides every race. */
class Model {
  readonly #random: () => number;
  readonly #flaw: Flaw | undefined;
  readonly #leaderLocks = new Set<number>();
  readonly #writers = new Map<Generator<void>, Set<number>>();
  /** The leader's statement, its answer, notifications and the poll timer. */
  readonly #leaderEvents = new Set<() => void>();
  #onNotification: () => void = () => undefined;
  #endLeader: () => void = () => undefined;
  #offerLock = 0;
  #lastId = 0;
  waitingRows = 0;
  silentCommits = 0;
  /** Whether claims leave out the topic of all rows. */
  #isStalled = false;
  #wakeLeader: () => void = () => undefined;

  constructor(seed: number, flaw?: Flaw) {
    this.#random = scattered(seed);
    this.#flaw = flaw;
  }

  get isIdle(): boolean {
    return this.#leaderEvents.size === 0 && this.#writers.size === 0;
  }

  /** Mixes bursts, lone writers, transactions that stay open, stalled topics and changes of leader. */
  async run(release: 'current' | 'before 1.6'): Promise<void> {
    this.#startLeader(release);
    for (let phase = 0; phase < PHASES; phase++) {
      const arrivalRate = this.#pick([0, 0.02, 0.1, 0.3]);
      const leaderShare = this.#pick([0.2, 0.5, 0.95]);
      await this.#setStalled(this.#random() < 0.2);
      for (let step = 0; step < STEPS_PER_PHASE; step++) {
        if (this.#random() < arrivalRate) this.#beginWriter();
        if (this.#random() < 0.05) this.#offerLock = (this.#offerLock + 1) % OFFER_LOCKS.length;
        if (this.#random() < 0.002) this.#startLeader(release);
        await this.#step(leaderShare);
      }
      // The next phase would otherwise claim a forgotten row.
      if (phase < PHASES - 1 && this.#random() < 0.5) continue;
      await this.#setStalled(false);
      while (this.#writers.size > 0) await this.#step(leaderShare);
      for (let step = 0; step < STEPS_TO_SETTLE && !this.isIdle; step++) await this.#step(1);
      if (this.waitingRows > 0 || !this.isIdle) return;
    }
  }

  async #step(leaderShare: number): Promise<void> {
    if (this.#random() >= leaderShare && this.#writers.size > 0) {
      const writer = this.#pick([...this.#writers.keys()]);
      if (writer.next().done === true) this.#writers.delete(writer);
    } else if (this.#leaderEvents.size > 0) {
      const event = this.#pick([...this.#leaderEvents]);
      this.#leaderEvents.delete(event);
      event();
      await reachNextStatement();
    }
  }

  async #setStalled(isStalled: boolean): Promise<void> {
    const hasRecovered = this.#isStalled && !isStalled;
    this.#isStalled = isStalled;
    if (hasRecovered) this.#wakeLeader();
    await reachNextStatement();
  }

  #beginWriter(): void {
    const shared = new Set<number>();
    this.#writers.set(this.#write(shared), shared);
  }

  /** Follows `mustNotifySql`, and the order of PostgreSQL's commit. */
  *#write(shared: Set<number>): Generator<void> {
    const share = (lock: number): boolean => !this.#leaderLocks.has(lock) && shared.add(lock).has(lock);
    const rows = this.#pick([1, 1, 3]);
    let notifies = false;
    for (let row = 0; row < rows; row++) {
      const hasOffer = this.#flaw === 'writers need no offer' || !share(this.#offerLock);
      yield;
      if (!hasOffer || !share(SLEEP_LOCK)) notifies = true;
      if (this.#flaw === 'a silent writer keeps no lock') shared.clear();
      yield;
    }
    for (let wait = this.#pick([0, 0, 0, 20]); wait > 0; wait--) yield;
    if (this.#random() < 0.1) return;
    if (this.#flaw === 'locks are released before the commit') shared.clear();
    yield;
    this.waitingRows += rows;
    this.#lastId += rows;
    if (notifies) this.#leaderEvents.add(() => this.#onNotification());
    else this.silentCommits += 1;
    yield;
  }

  /** Ends the former leader's session at any point, as a crash or a failover does. */
  #startLeader(release: 'current' | 'before 1.6'): void {
    this.#endLeader();
    this.#leaderLocks.clear();
    this.#leaderEvents.clear();
    let hasNews = false;
    let isClaiming = false;
    const claimWhileThereIsNews = async (): Promise<void> => {
      for (isClaiming = true; hasNews;) {
        hasNews = false;
        const isStalled = this.#isStalled;
        await sleep?.beforeClaim(isStalled);
        const rowCount = await this.#statement(() => (isStalled ? 0 : this.#takeRows()));
        sleep?.afterClaim(rowCount);
      }
      isClaiming = false;
    };
    const wake = (): void => {
      hasNews = true;
      if (!isClaiming) void claimWhileThereIsNews();
    };
    const sleep = release === 'current' ? this.#createSleep(wake) : undefined;
    this.#wakeLeader = wake;
    this.#endLeader = () => sleep?.close();
    this.#onNotification = () => {
      sleep?.countNotification();
      wake();
    };
    wake();
  }

  #createSleep(poll: () => void): OutboxSleep {
    const timers: Timers = {
      setTimer: (_, run) => {
        this.#leaderEvents.add(run);
        return { cancel: () => void this.#leaderEvents.delete(run) };
      },
    };
    const take = (lock: number): boolean =>
      [...this.#writers.values()].every((shared) => !shared.has(lock)) && this.#leaderLocks.add(lock).has(lock);
    return new OutboxSleep(
      {
        tryLock: (locks) => this.#statement(() => locks.filter(take)),
        unlock: (locks) => this.#statement(() => locks.forEach((lock) => this.#leaderLocks.delete(lock))),
        readLastWaitingId: () => this.#statement(() => (this.waitingRows > 0 ? this.#lastId : 0)),
      },
      timers,
      poll,
    );
  }

  #takeRows(): number {
    const count = this.waitingRows;
    this.waitingRows = 0;
    return count;
  }

  /** Writers can act both before the server runs a statement and before its answer arrives. */
  #statement<T>(execute: () => T): Promise<T> {
    return new Promise((resolve) => {
      this.#leaderEvents.add(() => {
        const result = execute();
        this.#leaderEvents.add(() => resolve(result));
      });
    });
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[Math.floor(this.#random() * choices.length)] as T;
  }
}

/** Lets the leader's code run until it waits for the model. */
async function reachNextStatement(): Promise<void> {
  for (let turn = 0; turn < 12; turn++) await Promise.resolve();
}

async function runModel(seed: number, release: 'current' | 'before 1.6', flaw?: Flaw): Promise<Model> {
  const model = new Model(seed, flaw);
  await model.run(release);
  return model;
}

describe('a model of the outbox locks', () => {
  test('no committed row waits for the slow poll, and the leader falls asleep when the writers have ended', async () => {
    let silentCommits = 0;
    for (const seed of SEEDS) {
      const model = await runModel(seed, 'current');
      expect(model.waitingRows, `seed ${seed}`).toBe(0);
      expect(model.isIdle, `seed ${seed}`).toBe(true);
      silentCommits += model.silentCommits;
    }
    expect(silentCommits).toBeGreaterThan(10 * SEEDS.length);
  });

  test('every writer notifies a leader of a release before 1.6', async () => {
    for (const seed of SEEDS.slice(0, 20)) {
      expect(await runModel(seed, 'before 1.6'), `seed ${seed}`).toMatchObject({ waitingRows: 0, silentCommits: 0 });
    }
  });

  test.for([
    { flaw: 'a silent writer keeps no lock', release: 'current' },
    { flaw: 'locks are released before the commit', release: 'current' },
    { flaw: 'writers need no offer', release: 'before 1.6' },
  ] as const)('finds a forgotten row if $flaw', async ({ flaw, release }) => {
    let forgottenRows = 0;
    for (const seed of SEEDS) forgottenRows ||= (await runModel(seed, release, flaw)).waitingRows;
    expect(forgottenRows).toBeGreaterThan(0);
  });
});

describe('the leader of an outbox', () => {
  /** @param writerLocks the locks that open transactions hold */
  async function startLeader(writerLocks: readonly number[] = []) {
    const clock = new FakeClock();
    const locks = new Set<number>();
    const statements: string[] = [];
    const backlog = { lastId: 0 };
    const session = {
      tryLock: async (wanted: readonly number[]) => {
        statements.push('lock');
        const taken = wanted.filter((lock) => !writerLocks.includes(lock));
        for (const lock of taken) locks.add(lock);
        return taken;
      },
      unlock: async (held: readonly number[]) => {
        statements.push('unlock');
        for (const lock of held) locks.delete(lock);
      },
      readLastWaitingId: async () => (statements.push('read'), backlog.lastId),
    };
    const sleep = new OutboxSleep(session, clock, () => undefined);
    async function claim({ notifications = 0, rows = 0, skipsTopics = false } = {}) {
      statements.length = 0;
      for (let count = 0; count < notifications; count++) sleep.countNotification();
      await sleep.beforeClaim(skipsTopics);
      sleep.afterClaim(rows);
      return {
        isAsleep: locks.has(SLEEP_LOCK),
        isPolling: clock.pendingTimers.length > 0,
        statements: [...statements],
      };
    }
    await claim();
    return { claim, locks, backlog };
  }

  test.each([
    { notifications: 1, skipsTopics: false, isAsleep: true },
    { notifications: 2, skipsTopics: false, isAsleep: false },
    { notifications: 0, skipsTopics: true, isAsleep: true },
    { notifications: 1, skipsTopics: true, isAsleep: false },
  ])(
    'stays asleep after $notifications notifications, with skipsTopics $skipsTopics: $isAsleep',
    async ({ isAsleep, ...news }) => {
      const { claim } = await startLeader();

      expect(await claim(news)).toMatchObject({ isAsleep, isPolling: !isAsleep });
    },
  );

  test('runs no extra statement while it sleeps, even if a writer holds an offer lock', async () => {
    const { claim } = await startLeader([OFFER_LOCKS[0]!]);

    for (const skipsTopics of [false, true]) {
      expect(await claim({ rows: 5, skipsTopics })).toEqual({ isAsleep: true, isPolling: false, statements: [] });
    }
  });

  test('takes the offer locks before it first sleeps, so that a burst can silence the writers', async () => {
    expect((await startLeader()).locks).toEqual(new Set([SLEEP_LOCK, ...OFFER_LOCKS]));
  });

  test('runs no extra statement while it stays busy', async () => {
    const { claim } = await startLeader();
    await claim({ notifications: 2, rows: 2 });

    expect((await claim({ rows: 2 })).statements).toEqual([]);
  });

  test.each([
    { name: 'claims that find no row', rows: 0, skipsTopics: false, growth: 0, busyClaims: 8 },
    { name: 'claims that find one row', rows: 1, skipsTopics: false, growth: 1, busyClaims: 8 },
    { name: 'claims that find two rows', rows: 2, skipsTopics: false, growth: 0, busyClaims: 20 },
    { name: 'claims that skip a topic without writers', rows: 0, skipsTopics: true, growth: 0, busyClaims: 8 },
    { name: 'claims that skip a topic with writers', rows: 0, skipsTopics: true, growth: 1, busyClaims: 20 },
  ])('stays busy for $busyClaims of 20 $name', async ({ rows, skipsTopics, growth, busyClaims }) => {
    const { claim, backlog } = await startLeader();
    await claim({ notifications: 2, rows: 2 });

    let count = 0;
    for (let turn = 0; turn < 20; turn++) {
      backlog.lastId += growth;
      if (!(await claim({ rows, skipsTopics })).isAsleep) count += 1;
    }

    expect(count).toBe(busyClaims);
  });

  test('keeps polling, and lets new writers notify, while a silent writer keeps it from sleeping', async () => {
    const { claim, locks } = await startLeader([SLEEP_LOCK]);
    await claim({ notifications: 2, rows: 2 });
    expect([...locks]).toEqual(OFFER_LOCKS);
    for (let turn = 0; turn < 8; turn++) await claim();

    expect(await claim()).toMatchObject({ isAsleep: false, isPolling: true });
    expect([...locks]).toEqual([]);
  });
});
