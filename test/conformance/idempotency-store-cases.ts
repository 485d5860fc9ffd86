// The conformance cases for every IdempotencyStore. Each call passes a time. If a store uses its own clock, that clock
// is set to this time.
import type { IdempotencyStore, RecordedOutcome } from 'pulsework';
import { expect } from 'vitest';

export interface IdempotencyStoreCase {
  readonly title: string;
  /** @param store holds nothing */
  readonly run: (store: IdempotencyStore) => Promise<void>;
}

const DONE: RecordedOutcome = {
  version: 1,
  kind: 'success',
  messages: [{ topic: 'persistent://public/default/receipts', payload: 'AAH/', properties: { a: 'b' }, key: 'k' }],
};
const SKIPPED: RecordedOutcome = { version: 1, kind: 'skip', reason: 'not for us' };
const LEASE = { leaseMs: 1_000 };
const TTL = { ttlMs: 60_000 };

export const idempotencyStoreCases: readonly IdempotencyStoreCase[] = [
  {
    title: 'grants a free key to the first claim, and tells the next claim how long to wait',
    run: async (store) => {
      expect(await store.claim('k', 'one', { nowMs: 0, ...LEASE })).toEqual({ kind: 'claimed' });
      expect(await store.claim('k', 'two', { nowMs: 400, ...LEASE })).toEqual({ kind: 'busy', remainingMs: 600 });
      expect(await store.claim('other', 'two', { nowMs: 400, ...LEASE })).toEqual({ kind: 'claimed' });
    },
  },
  {
    title: 'finds the keys whose outcomes have not expired, and claims none',
    run: async (store) => {
      const long = 'é'.repeat(1_024);
      expect(await store.findRecorded?.(['done'], { nowMs: 0 })).toEqual([]);
      for (const key of ['done', long, 'claimed']) await store.claim(key, 'one', { nowMs: 0, ...LEASE });
      for (const key of ['done', long]) await store.record(key, 'one', SKIPPED, { nowMs: 0, ...TTL });

      expect(await store.findRecorded?.(['free', long, 'claimed', 'done'], { nowMs: 1 })).toEqual([long, 'done']);
      expect(await store.claim('free', 'two', { nowMs: 1, ...LEASE })).toEqual({ kind: 'claimed' });
      expect(await store.findRecorded?.(['done'], { nowMs: 60_000 })).toEqual([]);
    },
  },
  {
    title: 'rewrites only the matching outcomes, and keeps their expiry',
    run: async (store) => {
      const long = 'é'.repeat(1_024);
      const matching = ['k%', 'k%/😀', long];
      const others = ['k%1', 'k1/a', 'K%/a'];
      const erased = { version: 1, kind: 'success', messages: [] } as const;
      for (const key of [...matching, ...others, 'k%/claimed']) await store.claim(key, 'one', { nowMs: 0, ...LEASE });
      for (const key of [...matching, ...others]) await store.record(key, 'one', SKIPPED, { nowMs: 0, ...TTL });
      const seen: Record<string, unknown> = {};

      await store.rewriteOutcomes?.({ keys: others, prefixes: [] }, () => undefined);
      await store.rewriteOutcomes?.({ keys: ['k%', long], prefixes: ['k%/'] }, (outcome, key) => {
        seen[key] = outcome;
        return erased;
      });

      expect(seen).toEqual(Object.fromEntries(matching.map((key) => [key, SKIPPED])));
      for (const key of [...matching, ...others]) {
        const outcome = matching.includes(key) ? erased : SKIPPED;
        expect(await store.claim(key, 'two', { nowMs: 1, ...LEASE })).toEqual({ kind: 'recorded', outcome });
      }
      expect(await store.claim('k%', 'two', { nowMs: 60_000, ...LEASE })).toEqual({ kind: 'claimed' });
    },
  },
  {
    title: 'matches prefixes of different lengths, and reports each record once',
    run: async (store) => {
      const matching = ['s\tk\ttype a', 's\tk\tk\ttype ', 's\t\tx', 's\t__proto__\tx', 't\tk', '😀 plain\ttext'];
      const others = ['s\tk', 's\tk1\ttype a', 'u\tk\ttype a', 'k\ts\ttype a', 's\tconstructor\tx'];
      const prefixes = ['s\tk\ttype ', 's\tk\tk\ttype ', 's\t\t', 's\t__proto__\t', 't\t', '😀', '😀 plain'];
      for (const key of [...matching, ...others]) await store.claim(key, 'one', { nowMs: 0, ...LEASE });
      for (const key of [...matching, ...others]) await store.record(key, 'one', SKIPPED, { nowMs: 0, ...TTL });
      const seen: string[] = [];

      await store.rewriteOutcomes?.({ keys: ['k', 's'], prefixes }, (_, key) => void seen.push(key));

      expect(seen.toSorted()).toEqual(matching.toSorted());
    },
  },
  {
    title: 'grants a key to exactly one of many concurrent claims',
    run: async (store) => {
      const answers = await Promise.all(
        Array.from({ length: 50 }, (_, n) => store.claim('k', `owner-${n}`, { nowMs: 0, ...LEASE })),
      );

      expect(answers.filter(({ kind }) => kind === 'claimed')).toHaveLength(1);
      expect(answers.filter(({ kind }) => kind === 'busy')).toHaveLength(49);
    },
  },
  {
    title: 'reports a claimed key as busy even to its owner',
    run: async (store) => {
      await store.claim('k', 'one', { nowMs: 0, ...LEASE });

      expect(await store.claim('k', 'one', { nowMs: 1, ...LEASE })).toEqual({ kind: 'busy', remainingMs: 999 });
    },
  },
  {
    title: 'grants a claimed key again exactly when its lease expires',
    run: async (store) => {
      await store.claim('k', 'one', { nowMs: 0, ...LEASE });

      expect(await store.claim('k', 'two', { nowMs: 999, ...LEASE })).toEqual({ kind: 'busy', remainingMs: 1 });
      expect(await store.claim('k', 'two', { nowMs: 1_000, ...LEASE })).toEqual({ kind: 'claimed' });
    },
  },
  {
    title: 'extends a lease from the time of its renewal',
    run: async (store) => {
      await store.claim('k', 'one', { nowMs: 0, ...LEASE });

      expect(await store.renew('k', 'one', { nowMs: 900, ...LEASE })).toBe(true);
      expect(await store.claim('k', 'two', { nowMs: 1_500, ...LEASE })).toEqual({ kind: 'busy', remainingMs: 400 });
    },
  },
  {
    title: 'renews an expired lease if no one else has claimed the key',
    run: async (store) => {
      await store.claim('k', 'one', { nowMs: 0, ...LEASE });

      expect(await store.renew('k', 'one', { nowMs: 5_000, ...LEASE })).toBe(true);
      expect(await store.claim('k', 'two', { nowMs: 5_001, ...LEASE })).toMatchObject({ kind: 'busy' });
    },
  },
  {
    title: 'returns the recorded outcome until its TTL expires',
    run: async (store) => {
      await store.claim('k', 'one', { nowMs: 0, ...LEASE });
      expect(await store.record('k', 'one', DONE, { nowMs: 100, ...TTL })).toBe(true);

      expect(await store.claim('k', 'two', { nowMs: 60_099, ...LEASE })).toEqual({ kind: 'recorded', outcome: DONE });
      expect(await store.claim('k', 'two', { nowMs: 60_100, ...LEASE })).toEqual({ kind: 'claimed' });
      await store.release('k', 'two');
      expect(await store.claim('k', 'three', { nowMs: 60_101, ...LEASE })).toEqual({ kind: 'claimed' });
    },
  },
  {
    title: 'records an outcome after the lease expires if no one else has claimed the key',
    run: async (store) => {
      await store.claim('k', 'one', { nowMs: 0, ...LEASE });

      expect(await store.record('k', 'one', DONE, { nowMs: 5_000, ...TTL })).toBe(true);
    },
  },
  {
    title: 'accepts a repeated record call from the same owner, and keeps the first outcome',
    run: async (store) => {
      await store.claim('k', 'one', { nowMs: 0, ...LEASE });
      await store.record('k', 'one', DONE, { nowMs: 0, ...TTL });

      expect(await store.record('k', 'one', SKIPPED, { nowMs: 1, ...TTL })).toBe(true);
      expect(await store.claim('k', 'two', { nowMs: 2, ...LEASE })).toEqual({ kind: 'recorded', outcome: DONE });
    },
  },
  {
    title: 'ignores renew, record and release from an owner that lost its claim',
    run: async (store) => {
      await store.claim('k', 'one', { nowMs: 0, ...LEASE });
      await store.claim('k', 'two', { nowMs: 1_000, ...LEASE });

      expect(await store.renew('k', 'one', { nowMs: 1_001, ...LEASE })).toBe(false);
      expect(await store.record('k', 'one', SKIPPED, { nowMs: 1_001, ...TTL })).toBe(false);
      await store.release('k', 'one');
      expect(await store.claim('k', 'three', { nowMs: 1_500, ...LEASE })).toEqual({ kind: 'busy', remainingMs: 500 });
      expect(await store.record('k', 'two', DONE, { nowMs: 1_600, ...TTL })).toBe(true);
      expect(await store.record('k', 'one', SKIPPED, { nowMs: 1_700, ...TTL })).toBe(false);
      expect(await store.claim('k', 'three', { nowMs: 1_800, ...LEASE })).toEqual({ kind: 'recorded', outcome: DONE });
    },
  },
  {
    title: 'frees a released key immediately, but does not release a recorded one',
    run: async (store) => {
      await store.claim('k', 'one', { nowMs: 0, ...LEASE });
      await store.release('k', 'one');
      expect(await store.claim('k', 'two', { nowMs: 1, ...LEASE })).toEqual({ kind: 'claimed' });

      await store.record('k', 'two', DONE, { nowMs: 2, ...TTL });
      await store.release('k', 'two');
      expect(await store.claim('k', 'three', { nowMs: 3, ...LEASE })).toMatchObject({ kind: 'recorded' });
    },
  },
  {
    title: 'rejects renew and record for an unclaimed key',
    run: async (store) => {
      expect(await store.renew('k', 'one', { nowMs: 0, ...LEASE })).toBe(false);
      expect(await store.record('k', 'one', DONE, { nowMs: 0, ...TTL })).toBe(false);
    },
  },
  {
    title: 'distinguishes keys that differ only in special characters or in their last character',
    run: async (store) => {
      const long = 'Ω'.repeat(1_500);
      const keys = ['a', 'a ', 'A', 'a\0', 'a\0b', '\ud800', '\udfff', '\ufffd', '"a"', '__proto__', long, `${long}!`];
      for (const key of keys) {
        const reason = `${key} is done`;
        expect(await store.claim(key, 'one', { nowMs: 0, ...LEASE })).toEqual({ kind: 'claimed' });
        expect(await store.record(key, 'one', { version: 1, kind: 'skip', reason }, { nowMs: 0, ...TTL })).toBe(true);
      }

      for (const key of keys) {
        const outcome = { version: 1, kind: 'skip', reason: `${key} is done` };
        expect(await store.claim(key, 'two', { nowMs: 1, ...LEASE })).toEqual({ kind: 'recorded', outcome });
      }
    },
  },
  {
    title: 'round-trips an outcome with NUL, quote and lone surrogate characters',
    run: async (store) => {
      const properties = JSON.parse('{ "__proto__": "\\u0000", "\\ud800": "\\"" }') as Record<string, string>;
      const message = {
        topic: 't',
        payload: null,
        properties,
        key: { base64: 'AA==' },
        eventTimeMs: 1,
        deliverAtMs: 2,
      };
      const outcome: RecordedOutcome = { version: 1, kind: 'success', messages: [message] };
      await store.claim('k', 'one', { nowMs: 0, ...LEASE });
      await store.record('k', 'one', outcome, { nowMs: 0, ...TTL });

      expect(await store.claim('k', 'two', { nowMs: 1, ...LEASE })).toEqual({ kind: 'recorded', outcome });
    },
  },
];
