// The global guard reports nondeterministic calls in workflow code, and leaves other code alone.
import nodeCrypto, { randomUUID } from 'node:crypto';
import { mock } from 'node:test';
import { promisify } from 'node:util';
import { runInThisContext } from 'node:vm';
import { afterEach, expect, it, onTestFinished, vi } from 'vitest';
import type { NondeterministicCall } from '../../../src/ports/nondeterminism-detector.js';
import { captureAsyncContext } from '../../../src/system/async-context.js';
import { systemGlobalGuard } from '../../../src/system/global-guard.js';

let release: () => void = () => undefined;
afterEach(() => release());

async function usesOf(run: () => unknown): Promise<readonly NondeterministicCall[]> {
  const uses: NondeterministicCall[] = [];
  await systemGlobalGuard.runWithDetection((use) => uses.push(use), run);
  return uses;
}

const CALLS: readonly [string, () => unknown, string][] = [
  ['Date.now()', () => Date.now(), 'flow.now()'],
  ['new Date()', () => new Date(), 'new Date(flow.now())'],
  ['Date()', () => Date(), 'new Date(flow.now())'],
  ['performance.now()', () => performance.now(), 'flow.now()'],
  ['Math.random()', () => Math.random(), 'flow.random()'],
  ['crypto.randomUUID()', () => crypto.randomUUID(), 'flow.uuid()'],
  ['crypto.randomUUID()', () => randomUUID(), 'flow.random() or flow.uuid()'],
  ['crypto.randomBytes()', () => nodeCrypto.randomBytes(4), 'flow.random() or flow.uuid()'],
  ['setTimeout()', () => clearTimeout(setTimeout(() => undefined, 1)), 'flow.sleep()'],
  ['setInterval()', () => clearInterval(setInterval(() => undefined, 1)), 'flow.sleep()'],
  ['setImmediate()', () => clearImmediate(setImmediate(() => undefined)), 'flow.sleep()'],
];

it.each(CALLS)(
  'each call of %s in workflow code is reported as nondeterministic with its call site, even after an await',
  async (what, call, instead) => {
    release = systemGlobalGuard.install();
    const uses = await usesOf(async () => {
      call();
      await Promise.resolve();
      call();
    });

    const place = expect.stringMatching(/^global-guard\.test\.ts:\d+$/) as string;
    expect(uses).toEqual([
      { expression: what, deterministicAlternative: instead, sourceLocation: place },
      { expression: what, deterministicAlternative: instead, sourceLocation: place },
    ]);
  },
);

it('Date, timers and random functions work outside workflow code and are not reported as nondeterministic', async () => {
  release = systemGlobalGuard.install();
  const uses = await usesOf(() => undefined);
  const before = performance.timeOrigin;

  for (const [, call] of CALLS) call();
  expect(Date.now()).toBeGreaterThan(before);
  expect(new Date()).toBeInstanceOf(Date);
  expect(new Date(5).getTime()).toBe(5);
  expect(new Date(5).constructor).toBe(Date);
  expect(crypto.randomUUID()).toMatch(/^[0-9a-f-]{36}$/);
  expect(await promisify(setTimeout)(1, 'value')).toBe('value');
  expect(uses).toEqual([]);
});

it('new Date() with a fixed value is not reported as nondeterministic', async () => {
  release = systemGlobalGuard.install();

  expect(
    await usesOf(() => [new Date(0), new Date('2026-01-01'), Date.UTC(2026, 0), Date.parse('2026-01-01')]),
  ).toEqual([]);
});

it("Node's internal use of timers is not reported as nondeterministic", async () => {
  release = systemGlobalGuard.install();

  expect(await usesOf(() => AbortSignal.timeout(1_000))).toEqual([]);
});

/** What is there now. */
function now(): unknown[] {
  const ofCrypto = (Object(crypto) as { readonly randomUUID: unknown }).randomUUID;
  return [Date.now, Math.random, setTimeout, ofCrypto, nodeCrypto.randomBytes, fetch];
}

it('the nondeterminism guard restores the patched globals only when its last user releases it', () => {
  const originals = now();
  const first = systemGlobalGuard.install();
  const second = systemGlobalGuard.install();
  first();
  first();
  expect(now().filter((value, i) => value === originals[i])).toEqual([]);
  second();

  expect(now()).toEqual(originals);
  expect(Object.hasOwn(crypto, 'randomUUID')).toBe(false);
  expect(new Date(0).constructor).toBe(Date);
});

const OriginalDate = Date;
const seesOriginalDate = (): boolean => Date === OriginalDate && new Date(0).constructor === OriginalDate;

it('code that runs between the turns of workflow code sees the original Date', async () => {
  release = systemGlobalGuard.install();
  const seen: boolean[] = [];
  const look = async (): Promise<void> => {
    for (let turn = 0; turn < 3; turn++) {
      seen.push(seesOriginalDate());
      await Promise.resolve();
    }
  };
  const outside = captureAsyncContext();
  const workflowCode = async (): Promise<void> => {
    await Promise.resolve();
    outside(() => seen.push(seesOriginalDate()));
    new Date().getTime();
  };

  const [uses] = await Promise.all([usesOf(workflowCode), look()]);

  expect(seen).toEqual([true, true, true, true]);
  expect(uses).toMatchObject([{ expression: 'new Date()' }]);
});

it('workflow code can pass Date to a library that compares it with Date', async () => {
  release = systemGlobalGuard.install();
  const isDateType = runInThisContext('(type) => type === Date', { filename: '/node_modules/types/index.js' }) as (
    type: unknown,
  ) => boolean;
  const results: boolean[] = [];

  await usesOf(() => results.push(isDateType(Date), isDateType(new Date(0).constructor)));

  expect(results).toEqual([true, true]);
});

it('a service that is constructed for a workflow class sees the original Date, also after an await', async () => {
  release = systemGlobalGuard.install();
  class Database {
    readonly seesOriginal = seesOriginalDate();
    readonly connected = Promise.resolve().then(seesOriginalDate);
  }
  class Checkout {
    readonly database = new Database();
    readonly startedAt = new Date();
  }
  const uses: NondeterministicCall[] = [];

  const { database } = systemGlobalGuard.runWithDetection(
    (use) => uses.push(use),
    () => new Checkout(),
    new Set(['Checkout']),
  );

  expect([database.seesOriginal, await database.connected]).toEqual([true, true]);
  expect(uses).toMatchObject([{ expression: 'new Date()' }]);
});

it.each([
  {
    runner: 'node:test',
    fake: () => mock.timers.enable({ apis: ['Date'], now: 5 }),
    restore: () => mock.timers.reset(),
  },
  { runner: 'Vitest', fake: () => vi.useFakeTimers({ toFake: ['Date'], now: 5 }), restore: () => vi.useRealTimers() },
])('the fake Date of $runner works while the guard is installed', async ({ fake, restore }) => {
  release = systemGlobalGuard.install();
  onTestFinished(() => {
    restore();
  });
  await usesOf(() => new Date(0));

  fake();
  await usesOf(() => new Date(0));
  expect(new Date().getTime()).toBe(5);
  restore();

  expect(seesOriginalDate()).toBe(true);
  expect(await usesOf(() => new Date())).toMatchObject([{ expression: 'new Date()' }]);
});
