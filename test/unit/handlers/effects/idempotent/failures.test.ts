// idempotent() where things go wrong: a lease that ends too early, and a store that fails at each call.
import { idempotent, memoryIdempotencyStore, retry, skip, success, type Outcome } from 'pulsework';
import { settlePromises } from '../../../../../src/testing/faults/fake-clock.js';
import { beforeEach, describe, expect, it } from 'vitest';
import { TimedCalls } from '../../../../../src/handlers/base/timed-calls.js';
import { IdempotencyWorld, LEASE_MS, TTL_MS, brokenStore, slowRun } from '../idempotent-kit.js';

let world: IdempotencyWorld;

beforeEach(() => {
  world = new IdempotencyWorld();
});

const down = (): Promise<never> => Promise.reject(new Error('the database is down'));

describe('an idempotent handler call that loses the lease on its idempotency key', () => {
  /** Runs while another takes the key over, then ends with `outcome`. */
  async function outlived(other: (claimKey: string) => Promise<void>, outcome: Outcome = success()): Promise<Outcome> {
    const slow = slowRun();
    const first = world.run(slow.next);
    await settlePromises();
    // This process stands still: it renews nothing while its lease ends.
    const later = { nowMs: world.clock.now() + LEASE_MS, leaseMs: LEASE_MS };
    const claimKey = 'billing/Billing.charge\torder-1';
    expect((await world.store.claim(claimKey, 'other', later)).kind).toBe('claimed');
    await other(claimKey);
    slow.end(outcome);
    return first;
  }

  it('returns the outcome stored by the worker that took over the idempotency key', async () => {
    const recorded = { version: 1, kind: 'skip', reason: 'by the other' } as const;
    const outcome = await outlived(async (key) => {
      await world.store.record(key, 'other', recorded, { nowMs: world.clock.now(), ttlMs: TTL_MS });
    });

    expect(outcome).toEqual(skip('by the other'));
    expect(await world.run(() => expect.unreachable('it must not run again'))).toEqual(skip('by the other'));
  });

  it('returns defer while the worker that took over the idempotency key is still handling the message', async () => {
    expect((await outlived(async () => undefined)).kind).toBe('defer');

    expect((await world.run(() => success())).kind).toBe('defer');
  });

  it('stores its own outcome if the worker that took over the idempotency key has released it', async () => {
    const outcome = await outlived((key) => world.store.release(key, 'other'));

    expect(outcome.kind).toBe('success');
    expect(await world.run(() => expect.unreachable('it must not run again'))).toEqual(success());
  });

  it('logs a warning and is not aborted', async () => {
    const slow = slowRun();
    const first = world.run(slow.next);
    await settlePromises();
    await world.store.release('billing/Billing.charge\torder-1', 'nobody');
    world.store.renew = async () => false;
    await world.clock.advanceBy(LEASE_MS);

    expect(world.logged).toMatchObject([{ level: 'warn', fields: { handler: 'Billing.charge', messageId: '1:2:-1' } }]);
    expect(world.clock.pendingTimers).toEqual([]);
    slow.end(success());
    expect((await first).kind).toBe('success');
  });

  it('fails with IDEMPOTENCY_LEASE_LOST if it reclaims the idempotency key and then loses the lease a second time', async () => {
    world.store.record = async () => false;
    world.store.claim = async () => ({ kind: 'claimed' });

    await expect(world.run(() => success())).rejects.toMatchObject({ code: 'IDEMPOTENCY_LEASE_LOST' });
  });
});

describe('an idempotency store that fails', () => {
  const failures = (): unknown[] => world.logged.filter(({ level }) => level === 'error').map(({ message }) => message);

  it('in claim() causes a dependency-down outcome and an error log, and the handler does not run', async () => {
    world.store = brokenStore('claim', down);

    await expect(world.run(() => expect.unreachable('it must not run'))).resolves.toMatchObject({
      kind: 'dependency-down',
      failure: { error: { code: 'STORE_FAILED', cause: { message: 'the database is down' } } },
    });
    expect(failures()).toEqual(['claiming an idempotency key failed']);
  });

  it('to answer within the call timeout causes a dependency-down outcome', async () => {
    world.store = brokenStore('claim', () => new Promise(() => undefined));
    const idempotency = idempotent({ key: () => 'order-1', scope: 'once', store: world.store, ttlMs: TTL_MS });
    const limited = {
      ...world.context(),
      calls: new TimedCalls(world.clock, 30_000, { stalled: () => () => undefined }),
    };
    const result = idempotency.around(world.deliveryOf('x'), () => success(), limited).catch((error: unknown) => error);
    await world.clock.advanceBy(30_000);

    expect(await result).toMatchObject({
      kind: 'dependency-down',
      failure: { error: { code: 'STORE_FAILED', cause: { code: 'CALL_TIMED_OUT' } } },
    });
  });

  async function errorAfterRetries(work: () => Outcome) {
    const ended = world.run(work).catch((error: unknown) => error);
    await world.clock.advanceBy(25_000);
    return ended;
  }

  it('to save the outcome ten times makes the attempt fail with STORE_FAILED; the key is freed and an error is logged', async () => {
    let runs = 0;
    world.store = brokenStore('record', down);
    const work = (): Outcome => {
      runs += 1;
      return success();
    };

    expect(await errorAfterRetries(work)).toMatchObject({ code: 'STORE_FAILED' });
    expect(await errorAfterRetries(work)).toMatchObject({ code: 'STORE_FAILED' });
    expect(runs).toBe(2);
    expect(failures()).toEqual(Array(20).fill('recording an idempotency key failed'));
  });

  it('after saving the outcome makes the attempt fail, and the retry returns the saved outcome without calling the handler', async () => {
    const inner = memoryIdempotencyStore();
    world.store = {
      ...brokenStore('record', down),
      claim: (...args) => inner.claim(...args),
      release: (...args) => inner.release(...args),
      record: async (...args) => {
        await inner.record(...args);
        throw new Error('the answer was lost');
      },
    };

    expect(await errorAfterRetries(() => skip('done'))).toMatchObject({ code: 'STORE_FAILED' });
    expect(await world.run(() => expect.unreachable('it must not run again'))).toEqual(skip('done'));
  });

  it('to renew a lease does not abort the handler, and the renewal is retried', async () => {
    const inner = memoryIdempotencyStore();
    let renewals = 0;
    world.store = {
      ...brokenStore('renew', down),
      claim: (...args) => inner.claim(...args),
      record: (...args) => inner.record(...args),
      renew: (...args) => {
        renewals += 1;
        return renewals === 1 ? down() : inner.renew(...args);
      },
    };
    const slow = slowRun();
    const first = world.run(slow.next);
    await world.clock.advanceBy(LEASE_MS * 3);
    expect((await world.run(() => success())).kind).toBe('defer');
    slow.end(success());

    expect((await first).kind).toBe('success');
    expect(failures()).toEqual(['renewing an idempotency key failed']);
  });

  it("to release a key does not change the handler's outcome, and the key is freed when its lease expires", async () => {
    world.store = brokenStore('release', down);

    expect(await world.run(() => retry('later'))).toMatchObject({ kind: 'retry' });
    expect((await world.run(() => success())).kind).toBe('defer');
    await world.clock.advanceBy(LEASE_MS);
    expect((await world.run(() => success())).kind).toBe('success');
  });

  it('because it is full causes a dependency-down outcome with STORE_FULL', async () => {
    world.store = memoryIdempotencyStore({ maxEntries: 1 });
    void world.run(slowRun().next, { key: 'a' });
    await settlePromises();

    await expect(world.run(() => success(), { key: 'b' })).resolves.toMatchObject({
      kind: 'dependency-down',
      failure: { error: { code: 'STORE_FULL' } },
    });
    world.aborts.abort();
    await world.clock.advanceBy(LEASE_MS);
  });
});
