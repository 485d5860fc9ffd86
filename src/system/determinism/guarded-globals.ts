// Lists the functions of Node that would give workflow code another value, or repeat an effect, in a replay.
import nodeCrypto, * as cryptoImports from 'node:crypto';
import os, * as osImports from 'node:os';
import { performance } from 'node:perf_hooks';
import timers, * as timerImports from 'node:timers';
import timerPromises, * as timerPromiseImports from 'node:timers/promises';
import { hasTemporal } from '../../core/base/temporal.js';

export type GuardRule =
  /** Shows the workflow's time. */
  | { readonly kind: 'clock'; readonly at: (ms: number, args: readonly unknown[]) => unknown }
  /** Blocks the application's calls. Libraries need these functions for their caches, pools and samplers. */
  | { readonly kind: 'own-calls' }
  /** Also blocks the calls of libraries, which return such a value as an id. */
  | { readonly kind: 'all-calls' }
  /** Like `own-calls`, but a call that blocks the run is not performed. */
  | { readonly kind: 'request' };

export interface GuardedGlobal {
  readonly owner: object;
  readonly propertyName: string;
  readonly expression: string;
  readonly deterministicAlternative: string;
  readonly rule: GuardRule;
}

const OWN_CALLS: GuardRule = { kind: 'own-calls' };
const ALL_CALLS: GuardRule = { kind: 'all-calls' };

/** `flow.uuid()` follows from the run's seed, which is part of every idempotency key. */
const USE_UUID = 'flow.uuid(), or a step if the value must be secret';
const USE_RANDOM = 'flow.random(), or a step if the value must be secret';

const TIMERS = ['setTimeout', 'setInterval', 'setImmediate'];
const KEY_GENERATORS = ['generateKey', 'generateKeyPair', 'generatePrime'].flatMap((name) => [name, `${name}Sync`]);
const KEY_EXCHANGES = [nodeCrypto.ECDH, nodeCrypto.DiffieHellman, nodeCrypto.DiffieHellmanGroup];

const NAMED_IMPORTS_BY_MODULE: ReadonlyMap<object, object> = new Map<object, object>([
  [nodeCrypto, cryptoImports],
  [os, osImports],
  [timers, timerImports],
  [timerPromises, timerPromiseImports],
]);

/** The function that `import { name }` gives, which a mock on the module does not change. Undefined for other owners. */
export function namedImportOf({ owner, propertyName }: Pick<GuardedGlobal, 'owner' | 'propertyName'>): unknown {
  const imports = NAMED_IMPORTS_BY_MODULE.get(owner);
  return imports && Reflect.get(imports, propertyName);
}

/** These need no guard, but fake timers replace them too. A fake one cannot cancel a real timer. */
export function listTimerCancellers(): readonly Pick<GuardedGlobal, 'owner' | 'propertyName'>[] {
  return ['clearTimeout', 'clearInterval', 'clearImmediate'].map((propertyName) => ({ owner: timers, propertyName }));
}

/** Call it for each installation, because fake timers replace some of the owners. */
export function listGuardedGlobals(): readonly GuardedGlobal[] {
  // A test's stub may lack any part.
  const crypto = globalThis.crypto as Partial<typeof globalThis.crypto> | undefined;
  return [
    ...guard(Date, 'Date.', ['now'], 'flow.now()', { kind: 'clock', at: (ms) => ms }),
    ...listTemporalClocks(),
    // These count from the start of a process or machine, so no value would be right on the next worker.
    ...guard(performance, 'performance.', ['now'], 'flow.now()', OWN_CALLS),
    ...guard(process.hrtime, 'process.hrtime.', ['bigint'], 'flow.now()', OWN_CALLS),
    ...guard(process, 'process.', ['hrtime', 'uptime'], 'flow.now()', OWN_CALLS),
    ...guard(os, 'os.', ['uptime'], 'flow.now()', OWN_CALLS),

    ...guard(Math, 'Math.', ['random'], 'flow.random()', OWN_CALLS),
    ...guard(crypto, 'crypto.', ['randomUUID', 'getRandomValues'], USE_UUID, ALL_CALLS),
    ...guard(nodeCrypto, 'crypto.', ['randomUUID', 'randomUUIDv7'], USE_UUID, ALL_CALLS),
    ...guard(nodeCrypto, 'crypto.', ['randomBytes', 'randomFill', 'randomFillSync'], USE_UUID, ALL_CALLS),
    ...guard(nodeCrypto, 'crypto.', ['randomInt'], USE_RANDOM, ALL_CALLS),
    ...guard(nodeCrypto, 'crypto.', KEY_GENERATORS, 'a step', ALL_CALLS),
    ...KEY_EXCHANGES.flatMap(({ prototype }) => guard(prototype, '', ['generateKeys'], 'a step', ALL_CALLS)),
    ...guard(crypto?.subtle, 'crypto.subtle.', ['generateKey'], 'a step', ALL_CALLS),

    ...[globalThis, timers, timerPromises].flatMap((owner) => guard(owner, '', TIMERS, 'flow.sleep()', OWN_CALLS)),
    ...guard(timerPromises.scheduler, 'scheduler.', ['wait', 'yield'], 'flow.sleep()', OWN_CALLS),
    ...guard(AbortSignal, 'AbortSignal.', ['timeout'], 'the "timeoutMs" of a step or scope', OWN_CALLS),

    ...guard(globalThis, '', ['fetch'], 'flow.step() for external calls', { kind: 'request' }),
  ];
}

function listTemporalClocks(): GuardedGlobal[] {
  if (!hasTemporal()) return [];
  const instant = (ms: number): Temporal.Instant => Temporal.Instant.fromEpochMilliseconds(ms);
  const zoned = (ms: number, [zone = Temporal.Now.timeZoneId()]: readonly unknown[]): Temporal.ZonedDateTime =>
    instant(ms).toZonedDateTimeISO(zone as string);
  const readers: Readonly<Record<string, (ms: number, args: readonly unknown[]) => unknown>> = {
    instant,
    zonedDateTimeISO: zoned,
    plainDateTimeISO: (ms, args) => zoned(ms, args).toPlainDateTime(),
    plainDateISO: (ms, args) => zoned(ms, args).toPlainDate(),
    plainTimeISO: (ms, args) => zoned(ms, args).toPlainTime(),
  };
  return Object.entries(readers).flatMap(([name, at]) =>
    guard(Temporal.Now, 'Temporal.Now.', [name], 'flow.now()', { kind: 'clock', at }),
  );
}

function guard(
  owner: object | null | undefined,
  prefix: string,
  names: readonly string[],
  deterministicAlternative: string,
  rule: GuardRule,
): GuardedGlobal[] {
  if (!owner) return [];
  return names
    .filter((name) => typeof Reflect.get(owner, name) === 'function')
    .map((name) => ({ owner, propertyName: name, expression: `${prefix}${name}()`, deterministicAlternative, rule }));
}
