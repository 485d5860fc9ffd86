// The global guard gives workflow code its own time, reports its nondeterministic calls, and leaves other code alone.
import { execFileSync } from 'node:child_process';
import nodeCrypto, { randomUUID, randomUUIDv7 } from 'node:crypto';
import { EventEmitter } from 'node:events';
import { uptime } from 'node:os';
import { mock } from 'node:test';
import timers from 'node:timers';
import timerPromises from 'node:timers/promises';
import { promisify } from 'node:util';
import { runInThisContext } from 'node:vm';
import { ConsoleLogger, Logger as NestLogger } from '@nestjs/common';
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import type { NondeterministicCall } from '../../../../src/ports/workflow/nondeterminism-detector.js';
import { systemGlobalGuard, withGuardedGlobals } from '../../../../src/system/determinism/global-guard.js';
import { waitForRealEventLoopTurn } from '../../../../src/system/real-event-loop.js';

const WORKFLOW_MS = Date.UTC(2001, 1, 3, 4, 5, 6);
const OriginalDate = Date;
const HERE = expect.stringMatching(/^global-guard\.test\.ts:\d+$/) as string;
const USE_UUID = 'flow.uuid(), or a step if the value must be secret';

let release: () => void = () => undefined;
beforeEach(() => void (release = systemGlobalGuard.install()));
afterEach(() => release());

/** Runs `code` as one turn of a workflow. */
async function turnOf<T>(code: () => T): Promise<{ result: Awaited<T>; calls: NondeterministicCall[] }> {
  const calls: NondeterministicCall[] = [];
  const run = {
    isRunning: true,
    readClock: () => WORKFLOW_MS,
    report: (call: NondeterministicCall) => calls.push(call) > 0,
  };
  const scope = systemGlobalGuard.createPromiseScope();
  scope.guardedRun = run;
  let result: T | undefined;
  // A worker always begins a turn in a microtask.
  await Promise.resolve();
  scope.run(() => (result = code()));
  await waitForRealEventLoopTurn();
  run.isRunning = false;
  return { result: await (result as T), calls };
}

/** Compiles a function as a part of an installed package. */
function inPackage(name: string, source: string): (...args: unknown[]) => unknown {
  return runInThisContext(source, { filename: `/app/node_modules/${name}/index.js` }) as (
    ...args: unknown[]
  ) => unknown;
}

const UTC_TIME = new Intl.DateTimeFormat('en-GB', { timeZone: 'UTC', timeStyle: 'medium' });

it.each<[string, () => unknown, unknown]>([
  ['Date.now()', () => Date.now(), WORKFLOW_MS],
  ['new Date()', () => new Date().getTime(), WORKFLOW_MS],
  ['Date()', () => Date.parse(Date()), WORKFLOW_MS],
  ["a date's constructor", () => new (new Date(0).constructor as DateConstructor)().getTime(), WORKFLOW_MS],
  ['Temporal.Now.instant()', () => Temporal.Now.instant().epochMilliseconds, WORKFLOW_MS],
  ['Temporal.Now.zonedDateTimeISO()', () => Temporal.Now.zonedDateTimeISO().epochMilliseconds, WORKFLOW_MS],
  ['Temporal.Now.plainDateTimeISO()', () => String(Temporal.Now.plainDateTimeISO('Asia/Tokyo')), '2001-02-03T13:05:06'],
  ['Temporal.Now.plainDateISO()', () => String(Temporal.Now.plainDateISO('America/Lima')), '2001-02-02'],
  ['Temporal.Now.plainTimeISO()', () => String(Temporal.Now.plainTimeISO('UTC')), '04:05:06'],
  ['DateTimeFormat.format()', () => UTC_TIME.format(), '04:05:06'],
  ['DateTimeFormat.formatToParts()', () => UTC_TIME.formatToParts()[2]?.value, '05'],
  ['a date library', inPackage('dayjs', '() => +new Date()'), WORKFLOW_MS],
])("%s shows the workflow's time, also after an await", async (_, read, expected) => {
  const turn = await turnOf(async () => [read(), await Promise.resolve().then(read)]);

  expect(turn).toEqual({ result: [expected, expected], calls: [] });
});

const CALLS: readonly [string, () => unknown, string][] = [
  ['performance.now()', () => performance.now(), 'flow.now()'],
  ['process.hrtime()', () => process.hrtime(), 'flow.now()'],
  ['process.hrtime.bigint()', () => process.hrtime.bigint(), 'flow.now()'],
  ['process.uptime()', () => process.uptime(), 'flow.now()'],
  ['os.uptime()', () => uptime(), 'flow.now()'],
  ['Math.random()', () => Math.random(), 'flow.random()'],
  ['crypto.randomUUID()', () => crypto.randomUUID(), USE_UUID],
  ['crypto.randomUUID()', () => randomUUID(), USE_UUID],
  ['crypto.randomUUIDv7()', () => randomUUIDv7(), USE_UUID],
  ['crypto.getRandomValues()', () => crypto.getRandomValues(new Uint8Array(4)), USE_UUID],
  ['crypto.getRandomValues()', () => nodeCrypto.getRandomValues(new Uint8Array(4)), USE_UUID],
  ['crypto.randomBytes()', () => nodeCrypto.randomBytes(4), USE_UUID],
  ['crypto.randomFillSync()', () => nodeCrypto.randomFillSync(new Uint8Array(4)), USE_UUID],
  ['crypto.randomInt()', () => nodeCrypto.randomInt(4), 'flow.random(), or a step if the value must be secret'],
  ['crypto.generateKeySync()', () => nodeCrypto.generateKeySync('hmac', { length: 64 }), 'a step'],
  ['generateKeys()', () => nodeCrypto.createECDH('prime256v1').generateKeys(), 'a step'],
  ['generateKeys()', () => nodeCrypto.getDiffieHellman('modp14').generateKeys(), 'a step'],
  ['setTimeout()', () => clearTimeout(setTimeout(() => undefined, 1)), 'flow.sleep()'],
  ['setTimeout()', () => clearTimeout(timers.setTimeout(() => undefined, 1)), 'flow.sleep()'],
  ['setTimeout()', () => void timerPromises.setTimeout(1), 'flow.sleep()'],
  ['setInterval()', () => clearInterval(setInterval(() => undefined, 1)), 'flow.sleep()'],
  ['setImmediate()', () => clearImmediate(setImmediate(() => undefined)), 'flow.sleep()'],
  ['scheduler.wait()', () => void timerPromises.scheduler.wait(1), 'flow.sleep()'],
  ['AbortSignal.timeout()', () => AbortSignal.timeout(1), 'the "timeoutMs" of a step or scope'],
];

it.each(CALLS)(
  'each call of %s in workflow code is reported as nondeterministic with its call site, even after an await',
  async (expression, call, deterministicAlternative) => {
    const { calls } = await turnOf(async () => {
      call();
      await Promise.resolve();
      call();
    });

    const reported = { expression, deterministicAlternative, sourceLocation: HERE };
    expect(calls).toEqual([reported, reported]);
  },
);

it('a generator that is itself the callback of a promise is reported', async () => {
  const { calls } = await turnOf(() => Promise.resolve().then(Math.random));

  expect(calls).toMatchObject([{ expression: 'Math.random()' }]);
});

it('such a generator is also reported if the turn runs between two callbacks of the event loop', async () => {
  await new Promise((resolve) => {
    setImmediate(resolve);
    setImmediate(() => undefined);
  });
  const { calls } = await turnOf(() => Promise.resolve().then(Math.random));

  expect(calls).toMatchObject([{ expression: 'Math.random()' }]);
});

it('a reported fetch rejects without a request, and a reported timer still fires', async () => {
  const { result, calls } = await turnOf(() =>
    Promise.all([fetch('data:,answer').catch(String), new Promise((resolve) => void setTimeout(resolve, 1, 'fired'))]),
  );

  expect(result).toEqual(['Error: fetch() was called in workflow code, outside a step', 'fired']);
  expect(calls.map(({ expression }) => expression)).toEqual(['fetch()', 'setTimeout()']);
});

it("a library may use timers and Math.random(), but its secure random value is reported at the application's line", async () => {
  const sample = inPackage('cache', '() => clearTimeout(setTimeout(() => {}, Math.random() + performance.now()))');
  const newId = inPackage('uuid', '() => crypto.randomUUID()');

  const { calls } = await turnOf(() => [sample(), newId()]);

  expect(calls).toMatchObject([{ expression: 'crypto.randomUUID()', sourceLocation: HERE }]);
});

const useRealWorld = (): number => (crypto.randomUUID(), Math.random(), Date.now());
const CALL_BACK = '(callback) => [callback()][0]';

it.each<[string, () => unknown]>([
  ['a logger', inPackage('pino', '() => (crypto.randomUUID(), Date.now())')],
  ["a logger's callback", () => inPackage('winston', CALL_BACK)(useRealWorld)],
  ['a tracer', inPackage('@opentelemetry/sdk-trace', '() => (crypto.randomUUID(), Date.now())')],
  [
    "an emitter's listener",
    () => {
      let ms = 0;
      new EventEmitter().on('stop', () => (ms = useRealWorld())).emit('stop');
      return ms;
    },
  ],
  [
    'an abort listener',
    () => {
      let ms = 0;
      const controller = new AbortController();
      controller.signal.addEventListener('abort', () => (ms = useRealWorld()));
      controller.abort();
      return ms;
    },
  ],
])('%s sees the real world during a turn', async (_, read) => {
  const { result, calls } = await turnOf(read);

  expect(result).toBeGreaterThan(performance.timeOrigin);
  expect(calls).toEqual([]);
});

it("Nest's logger prints the real time during a turn", async () => {
  const write = vi.spyOn(process.stdout, 'write').mockReturnValue(true);
  onTestFinished(() => write.mockRestore());

  await turnOf(() => new ConsoleLogger({ json: true }).log('ordered'));

  const { timestamp } = JSON.parse(String(write.mock.lastCall?.[0])) as { readonly timestamp: number };
  expect(timestamp).toBeGreaterThan(performance.timeOrigin);
});

it("the application's service behind Nest's logger sees the real world during a turn", async () => {
  let ms = 0;
  NestLogger.overrideLogger({ log: () => (ms = useRealWorld()), warn: () => undefined, error: () => undefined });
  onTestFinished(() => void NestLogger.overrideLogger(new ConsoleLogger()));

  const { calls } = await turnOf(() => new NestLogger('Order').log('ordered'));

  expect(ms).toBeGreaterThan(performance.timeOrigin);
  expect(calls).toEqual([]);
});

it("workflow code that Nest's other parts call stays guarded", async () => {
  const { result, calls } = await turnOf(() => inPackage('@nestjs/core', CALL_BACK)(useRealWorld));

  expect(result).toBe(WORKFLOW_MS);
  expect(calls).toHaveLength(2);
});

it("workflow code inside a tracer's span stays guarded", async () => {
  const { result, calls } = await turnOf(() => inPackage('@opentelemetry/api', CALL_BACK)(useRealWorld));

  expect(result).toBe(WORKFLOW_MS);
  expect(calls).toHaveLength(2);
});

it('Date, timers and random functions work outside workflow code and are not reported as nondeterministic', async () => {
  const { calls } = await turnOf(() => undefined);

  for (const [, call] of CALLS) call();
  expect(Date.now()).toBeGreaterThan(performance.timeOrigin);
  expect(UTC_TIME.format(0)).toBe('00:00:00');
  expect(new Date(5).constructor).toBe(Date);
  expect(crypto.randomUUID()).toMatch(/^[0-9a-f-]{36}$/);
  expect(await promisify(setTimeout)(1, 'value')).toBe('value');
  expect(calls).toEqual([]);
});

it('a date with a fixed value is an ordinary date in workflow code', async () => {
  const { result, calls } = await turnOf(() => {
    class Deadline extends Date {}
    return [
      new Date(5),
      new Date(2026, 0) instanceof OriginalDate,
      new Deadline(7) instanceof Deadline,
      Date.UTC(1970),
    ];
  });

  expect(result).toEqual([new Date(5), true, true, 0]);
  expect(calls).toEqual([]);
});

it("Node's internal use of timers is not reported as nondeterministic", async () => {
  const setTimer = runInThisContext('() => clearTimeout(setTimeout(() => {}, 1))', {
    filename: 'node:internal/pool',
  }) as () => void;

  expect((await turnOf(() => setTimer())).calls).toEqual([]);
});

/** What is there now. */
function now(): unknown[] {
  const ofCrypto = (Object(crypto) as { readonly randomUUID: unknown }).randomUUID;
  const { format } = Object.getOwnPropertyDescriptors(Intl.DateTimeFormat.prototype);
  const ofIntl = Reflect.get(format, 'get') as unknown;
  return [
    Date.now,
    Math.random,
    setTimeout,
    ofCrypto,
    nodeCrypto.randomBytes,
    fetch,
    Reflect.get(process.hrtime, 'bigint'),
    ofIntl,
  ];
}

it('the nondeterminism guard restores the patched globals only when its last user releases it', () => {
  release();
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

it('a later installation also guards the functions of fake timers', async () => {
  vi.useFakeTimers({ toFake: ['Date'], now: 5 });
  onTestFinished(() => void vi.useRealTimers());

  const { result } = await withGuardedGlobals(() => turnOf(() => Date.now()));

  expect(result).toBe(WORKFLOW_MS);
  vi.useRealTimers();
});

it.each([
  { name: 'crypto', lack: 'subtle', stub: { randomUUID: () => 'id' } },
  { name: 'crypto', lack: 'a value', stub: undefined },
  { name: 'Intl', lack: 'a class', stub: { DateTimeFormat: () => ({ resolvedOptions: () => ({ timeZone: 'UTC' }) }) } },
  { name: 'Intl', lack: 'DateTimeFormat', stub: { NumberFormat: Intl.NumberFormat } },
  { name: 'Intl', lack: 'a value', stub: null },
  { name: 'crypto', lack: 'a value for subtle', stub: { subtle: null } },
  { name: 'crypto', lack: 'a value', stub: null },
  { name: 'Temporal', lack: 'a value', stub: null },
  { name: 'Temporal', lack: 'Now', stub: {} },
])('the guard works beside a stub of $name without $lack', async ({ name, stub }) => {
  release();
  vi.stubGlobal(name, stub);
  onTestFinished(() => void vi.unstubAllGlobals());

  release = systemGlobalGuard.install();

  expect((await turnOf(() => Math.random())).calls).toHaveLength(1);
});

it('a mock that was there before the guard still shows its calls', async () => {
  release();
  const ofNode = mock.method(Math, 'random', () => 0.25);
  const counting = Object.assign(() => (counting.callCount += 1), { callCount: 0 });
  vi.stubGlobal('fetch', counting);
  release = systemGlobalGuard.install();
  onTestFinished(() => {
    ofNode.mock.restore();
    vi.unstubAllGlobals();
  });

  Math.random();
  await fetch('http://127.0.0.1');

  expect((Math.random as typeof ofNode).mock.callCount()).toBe(1);
  expect(Reflect.get(fetch, 'callCount')).toBe(1);
});

it.each([
  { when: 'before', steps: 'enable(); const release = install(); release();' },
  { when: 'after', steps: 'const release = install(); enable(); release();' },
])('fake timers that begin $when the guard do not stay in named imports', ({ steps }) => {
  // Vitest gives a test file no real named imports.
  const program = `
    import { mock } from 'node:test';
    import { clearTimeout } from 'node:timers';
    import { setTimeout as sleep } from 'node:timers/promises';
    import { systemGlobalGuard } from '${new URL('../../../../src/system/determinism/global-guard.ts', import.meta.url).href}';
    const { install } = systemGlobalGuard;
    const enable = () => mock.timers.enable({ apis: ['setTimeout'] });
    const originals = { sleep, clearTimeout };
    ${steps}
    mock.timers.reset();
    console.log(sleep === originals.sleep && clearTimeout === originals.clearTimeout);`;

  const output = execFileSync(process.execPath, ['--import', 'tsx', '--input-type=module', '--eval', program]);

  expect(String(output)).toContain('true');
});

it('a function that a module keeps while the globals are guarded stays guarded', async () => {
  release();
  const kept = await withGuardedGlobals(async () => nodeCrypto.randomUUID);

  expect((await turnOf(() => kept())).calls).toMatchObject([{ expression: 'crypto.randomUUID()' }]);
});

const seesOriginalDate = (): boolean => Date === OriginalDate && new Date(0).constructor === OriginalDate;

it('code that runs between the callbacks of workflow code sees the original Date and the real time', async () => {
  const seen: boolean[] = [];
  const look = async (): Promise<void> => {
    for (let turn = 0; turn < 4; turn++) {
      await Promise.resolve();
      seen.push(seesOriginalDate() && Date.now() > WORKFLOW_MS);
    }
  };
  const workflowCode = async (): Promise<number> => {
    await Promise.resolve();
    await Promise.resolve();
    return new Date().getTime();
  };

  const [{ result }] = await Promise.all([turnOf(workflowCode), look()]);

  expect(seen).toEqual([true, true, true, true]);
  expect(result).toBe(WORKFLOW_MS);
});

it('work that workflow code has started sees the real world once the turn is over', async () => {
  const later = Promise.withResolvers<void>();
  const { result, calls } = await turnOf(() => ({ ms: later.promise.then(useRealWorld) }));

  // The turn of another run installs the promise hooks.
  await turnOf(() => later.resolve());

  expect(await result.ms).toBeGreaterThan(performance.timeOrigin);
  expect(calls).toEqual([]);
});

it('workflow code can pass Date to a library that compares it with Date', async () => {
  const isDateType = inPackage('types', '(type) => type === Date');

  const { result } = await turnOf(() => [isDateType(Date), isDateType(new Date(0).constructor)]);

  expect(result).toEqual([true, true]);
});

it('a service that is constructed for a workflow class sees the original Date, also after an await', async () => {
  class Database {
    readonly session = randomUUID();
    readonly seesOriginal = seesOriginalDate();
    readonly connected = Promise.resolve().then(seesOriginalDate);
  }
  class Checkout {
    readonly database = new Database();
    readonly startedAt = new Date();
  }
  let database: Database | undefined;

  const calls = await systemGlobalGuard.probeConstruction(new Set(['Checkout']), async () => {
    ({ database } = new Checkout());
  });

  expect([database?.seesOriginal, await database?.connected]).toEqual([true, true]);
  expect(calls).toMatchObject([{ expression: 'new Date()', sourceLocation: HERE }]);
});

it.each([
  {
    runner: 'node:test',
    fake: () => mock.timers.enable({ apis: ['Date'], now: 5 }),
    restore: () => mock.timers.reset(),
  },
  { runner: 'Vitest', fake: () => vi.useFakeTimers({ toFake: ['Date'], now: 5 }), restore: () => vi.useRealTimers() },
])('the fake Date of $runner works while the guard is installed', async ({ fake, restore }) => {
  onTestFinished(() => {
    restore();
  });
  const read = async (): Promise<number> => (await turnOf(() => new Date().getTime())).result;
  await read();

  fake();
  expect(await read()).toBe(WORKFLOW_MS);
  expect(new Date().getTime()).toBe(5);
  restore();

  expect(seesOriginalDate()).toBe(true);
  expect(await read()).toBe(WORKFLOW_MS);
});
