// Options that a method or a subclass would lose: `redact` merges, a guard or plugin stops the start, and the others warn.
import { compileFunction } from 'node:vm';
import { transformSync } from 'esbuild';
import {
  ConnectionFailure,
  brokerMessageKey,
  causedBy,
  days,
  defineHandler,
  effects,
  explain,
  idempotent,
  memoryIdempotencyStore,
  on,
  poison,
  retry,
  success,
  type HandlerClass,
  type HandlerOptions,
  type Logger,
  type RuntimeOptions,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { DeadLetters } from 'pulsework/operations';
import { memoryOutbox, testFleet, testRuntime } from 'pulsework/testing';
import { describe, expect, it } from 'vitest';
import { billing, orders, receipts } from '../../stories/support/shop.js';
import { runCli } from '../../support/fixtures/run-cli.js';

class ApiError extends Error {}
class Down extends ApiError {}
class Declined extends ApiError {}

const subscription = 'billing';
const outageOf = (...errors: (abstract new () => Error)[]) => [{ dependency: 'bank', errors }];
const outage = outageOf(Down);
const audit = { name: 'audit' };
const guard = idempotent({
  scope: 'once',
  store: memoryIdempotencyStore(),
  key: ({ originId }) => originId,
  ttlMs: days(1),
});

/** The `dropped` and `hidden` items of all warnings, or the message of any other. */
async function warningsOf(config: Pick<RuntimeOptions, 'handlers' | 'onError' | 'plugins'>): Promise<unknown[]> {
  const items: unknown[] = [];
  const ignore = (): void => undefined;
  const warn: Logger['warn'] = (message, fields) =>
    void items.push(fields?.['dropped'] ?? fields?.['hidden'] ?? message);
  const kit = await testRuntime({ ...config, logger: { debug: ignore, info: ignore, warn, error: warn } });
  await kit.close();
  return items.flat();
}

/** The reason of the dead letter that a plugin causes with `text`. */
async function redacted(handler: HandlerClass, text: string): Promise<string | undefined> {
  await using kit = await testRuntime({
    handlers: [handler],
    plugins: [{ name: 'fail', aroundHandler: () => poison(text) }],
  });
  await kit.publish(orders, 'A', { properties: { type: 'paid' } });
  await kit.settled();
  return kit.deadLetters(orders)[0]?.reason;
}

function classAndMethod(outer: HandlerOptions, inner: HandlerOptions): HandlerClass {
  @Handler({ subscription, ...outer })
  class Billing {
    @Subscribe(orders, inner)
    charge() {
      return success();
    }
  }
  return Billing;
}

function subclass(outer: HandlerOptions, inner: HandlerOptions): HandlerClass {
  @Handler(outer)
  class Base {
    @Subscribe(orders)
    charge() {
      return success();
    }
  }
  @Handler({ subscription, ...inner })
  class Billing extends Base {}
  return Billing;
}

function override(outer: HandlerOptions, inner: HandlerOptions): HandlerClass {
  class Base {
    @Subscribe(orders, outer)
    charge() {
      return success();
    }
  }
  @Handler({ subscription })
  class Billing extends Base {
    @Subscribe(orders, inner)
    override charge() {
      return success();
    }
  }
  return Billing;
}

const STANDARD_OVERRIDE = transformSync(
  `class Base { @Subscribe(orders, outer) charge() {} }
   @Handler({ subscription: 'billing' })
   class Billing extends Base { @Subscribe(orders, inner) charge() {} }
   found(Billing);`,
  { loader: 'ts', target: 'es2022' },
).code;

function standardOverride(outer: HandlerOptions, inner: HandlerOptions): HandlerClass {
  const classes: HandlerClass[] = [];
  const scope = { Handler, Subscribe, orders, outer, inner, found: (each: HandlerClass) => classes.push(each) };
  Reflect.apply(compileFunction(STANDARD_OVERRIDE, Object.keys(scope)), undefined, Object.values(scope));
  return classes[0]!;
}

function secondHandler(outer: HandlerOptions, inner: HandlerOptions): HandlerClass {
  const decorated = classAndMethod(outer, {});
  Handler({ subscription, ...inner })(decorated);
  return decorated;
}

const REPLACING_LEVELS = [
  { declare: subclass, place: '@Handler of Base' },
  { declare: override, place: '@Subscribe of Base.charge' },
  { declare: standardOverride, place: '@Subscribe of Base.charge' },
  { declare: secondHandler, place: 'an earlier @Handler of Billing' },
];

describe.each([{ declare: classAndMethod, place: '@Handler of Billing' }, ...REPLACING_LEVELS])(
  'options from $place in $declare.name',
  ({ declare, place }) => {
    const hideName = (text: string): string => text.replace('Ann', '*');
    it.each<{ name: string; outer: HandlerOptions['redact']; inner: HandlerOptions['redact']; shown: string }>([
      { name: 'two lists', outer: [/Ann/], inner: [/\d+/], shown: '[redacted] key-[redacted]ab' },
      { name: 'no inner rule', outer: [/Ann/], inner: undefined, shown: '[redacted] key-12ab' },
      { name: 'an outer match inside an inner one', outer: [/\d+/], inner: [/key-\w+/], shown: 'Ann [redacted]' },
      { name: 'an inner match inside an outer one', outer: [/key-\w+/], inner: [/\d+/], shown: 'Ann [redacted]' },
      {
        name: 'matches that begin together',
        outer: [/[a-z]{3}/],
        inner: [/Ann/, /[a-z]{3}-/],
        shown: '[redacted] [redacted]12ab',
      },
      { name: 'an outer function', outer: hideName, inner: [/key-\w+/], shown: '* [redacted]' },
      { name: 'an inner function', outer: [/key-\w+/], inner: hideName, shown: '* [redacted]' },
      { name: 'an empty inner list', outer: [/Ann/], inner: [], shown: 'Ann key-12ab' },
    ])('merge their redact with $name', async ({ outer, inner, shown }) => {
      expect(await redacted(declare({ redact: outer }, { redact: inner }), 'Ann key-12ab')).toBe(shown);
    });

    it('are named if another list replaces them', async () => {
      const outer = { redact: [/kept/, /secret/], outage, onError: [on(Declined, poison)] };
      const inner = { redact: [/kept/g], outage: outageOf(ConnectionFailure), onError: [on(RangeError, poison)] };

      expect(await warningsOf({ handlers: [declare(outer, inner)] })).toEqual([
        `outage (Down) from ${place}`,
        `onError (Declined) from ${place}`,
      ]);
    });

    it('are not named if they are repeated, or dropped on purpose', async () => {
      const outer = { redact: [/secret/], outage, onError: [on(Declined, poison)], plugins: [audit] };
      const single = { idempotent: guard, timeoutMs: 1_000 };
      const all = { ...outer, ...single };
      const none = { redact: [], outage: [], onError: [], plugins: [], idempotent: undefined, timeoutMs: undefined };

      expect(await warningsOf({ handlers: [declare(all, all)] })).toEqual([]);
      expect(await warningsOf({ handlers: [declare(all, none)] })).toEqual([]);
    });
  },
);

it.each(REPLACING_LEVELS)('names the options from $place that $declare.name leaves out', async ({ declare, place }) => {
  const outer = { redact: () => '', timeoutMs: 1_000, concurrency: 2 };

  expect(await warningsOf({ handlers: [declare(outer, {})] })).toEqual([`timeoutMs from ${place}`]);
});

describe.each(REPLACING_LEVELS)('a handler of $declare.name', ({ declare, place }) => {
  const inbox = effects({ key: brokerMessageKey, scope: 'inbox', store: memoryOutbox().effects(), ttlMs: days(1) });

  it.each<{ outer: HandlerOptions; lost: string; remedy: string }>([
    { outer: { idempotent: guard }, lost: 'idempotent', remedy: 'idempotent: undefined' },
    { outer: { effects: inbox }, lost: 'effects', remedy: 'effects: undefined' },
    { outer: { plugins: [audit] }, lost: 'plugins (audit)', remedy: 'plugins: []' },
  ])('does not start if it would lose $lost', async ({ outer, lost, remedy }) => {
    const starting = testRuntime([declare(outer, {})]);

    await expect(starting).rejects.toThrow(`it would lose ${lost} from ${place}`);
    await expect(starting).rejects.toThrow(`set "${remedy}"`);
  });

  it('starts if it replaces one guard with the other', async () => {
    expect(await warningsOf({ handlers: [declare({ idempotent: guard }, { effects: inbox })] })).toEqual([]);
  });
});

it.each<{ name: string; outer: HandlerOptions; inner: HandlerOptions; dropped: string[] }>([
  { name: 'a base class replaces a class', outer: { outage }, inner: { outage: outageOf(ApiError) }, dropped: [] },
  {
    name: 'causedBy is called twice',
    outer: { outage: outageOf(causedBy('E1', Down)) },
    inner: { outage: outageOf(causedBy(Down, 'E2', 'E1')) },
    dropped: [],
  },
  {
    name: 'ConnectionFailure replaces one of its codes',
    outer: { outage: outageOf(causedBy('ECONNREFUSED')) },
    inner: { outage: outageOf(ConnectionFailure) },
    dropped: [],
  },
  {
    name: 'a code replaces ConnectionFailure',
    outer: { outage: outageOf(ConnectionFailure) },
    inner: { outage: outageOf(causedBy('ECONNREFUSED')) },
    dropped: ['outage (ConnectionFailure)'],
  },
  {
    name: 'a dependency without errors is left out',
    outer: { outage: [{ dependency: 'database' }] },
    inner: { outage },
    dropped: ['outage (database)'],
  },
])('compares the lists when $name', async ({ outer, inner, dropped }) => {
  const config = { handlers: [classAndMethod(outer, inner)], onError: [on(Error, retry)] };

  expect(await warningsOf(config)).toEqual(dropped.map((item) => `${item} from @Handler of Billing`));
});

it('a redrive starts beside a protected class that has no dead letters', async () => {
  const outcomes = [poison('broken')];
  const mail = defineHandler({
    name: 'mail',
    source: receipts,
    subscription: 'mail',
    handle: () => outcomes.shift() ?? success(),
  });
  const handlers = [classAndMethod({ idempotent: guard, plugins: [audit] }, {}), mail];
  await using fleet = await testFleet(
    { handlers, plugins: [{ name: 'pass', aroundHandler: (_, next) => next() }] },
    { workers: 1 },
  );
  await fleet.publish(receipts, 'A');
  await fleet.advanceBy(1_000);

  const result = await fleet.operate((config, transport) =>
    new DeadLetters({ ...config, transport }).redrive({ handler: 'mail' }),
  );

  expect(result.completed).toBe(1);
});

it('does not name what has moved to the config', async () => {
  const handlers = [subclass({ outage, plugins: [audit] }, {})];

  expect(await warningsOf({ handlers, onError: [on(Down, retry)], plugins: [audit] })).toEqual([]);
});

it('does not compare the subscriptions of one method with each other', async () => {
  class Base {
    @Subscribe(orders, { outage })
    @Subscribe(receipts)
    charge() {
      return success();
    }
  }
  @Handler({ subscription })
  class Billing extends Base {}

  expect(await warningsOf({ handlers: [Billing] })).toEqual([]);
});

it('names the lost option of a method that has several subscriptions', async () => {
  class Base {
    @Subscribe(orders, { outage })
    @Subscribe(receipts)
    charge() {
      return success();
    }
  }
  @Handler({ subscription })
  class Billing extends Base {
    @Subscribe(orders)
    override charge() {
      return success();
    }
  }

  expect(await warningsOf({ handlers: [Billing] })).toEqual(['outage (Down) from @Subscribe of Base.charge']);
});

it('names the lost option of an override that subscribes to another topic', async () => {
  class Base {
    @Subscribe(orders, { outage })
    charge() {
      return success();
    }
  }
  @Handler({ subscription })
  class Billing extends Base {
    @Subscribe(receipts)
    override charge() {
      return success();
    }
  }

  expect(await warningsOf({ handlers: [Billing] })).toEqual(['outage (Down) from @Subscribe of Base.charge']);
});

it('merges redact and names a lost option once for the routes of a handler', async () => {
  const options = { redact: [/y/], outage: outageOf(Declined) };
  @Handler({ subscription, redact: (text) => text.replace('x', '*'), outage })
  class Billing {
    @Subscribe(orders, { ...options, whenProperty: { type: 'paid' } })
    paid() {
      return success();
    }

    @Subscribe(orders, { ...options, whenProperty: { type: 'refunded' } })
    refunded() {
      return success();
    }
  }

  expect(await warningsOf({ handlers: [Billing] })).toEqual(['outage (Down) from @Handler of Billing']);
  expect(await redacted(Billing, 'x y')).toBe('* [redacted]');
});

it('starts although the replaced options are invalid', async () => {
  const invalid: object = {
    outage: [null, { errors: 5 }, { errors: ['E1'] }],
    onError: 'none',
    redact: ['a', /b/],
    plugins: 1,
  };

  expect(await redacted(subclass(invalid, {}), 'a b')).toBe('a [redacted]');
});

it('rejects an invalid redact that applies, although it could be merged with a valid one', async () => {
  const invalid: object = { redact: ['a'] };

  await expect(testRuntime([subclass({ redact: [/b/] }, invalid)])).rejects.toThrow('"redact" must be an array');
});

it.each<{ name: string; options: HandlerOptions; config?: HandlerOptions['onError']; hidden: string[] }>([
  {
    name: 'a base class before an outage rule',
    options: { onError: [on(ApiError, poison)], outage },
    hidden: ['Down in outage, hidden by ApiError in onError'],
  },
  {
    name: 'a base class before its subclass',
    options: { onError: [on(ApiError, retry), on(Declined, poison)] },
    hidden: ['Declined in onError, hidden by ApiError in onError'],
  },
  {
    name: 'Error before ConnectionFailure and the config',
    options: { onError: [on(Error, poison)], outage: outageOf(ConnectionFailure) },
    config: [on(Down, retry)],
    hidden: [
      'ConnectionFailure in outage, hidden by Error in onError',
      "Down in the config's onError, hidden by Error in onError",
    ],
  },
  {
    name: 'causedBy before its class',
    options: { onError: [on(causedBy(ApiError), poison)], outage },
    hidden: ['Down in outage, hidden by causedBy(ApiError) in onError'],
  },
  {
    name: 'a base class in the config, once',
    options: {},
    config: [on(ApiError, retry), on(Down, retry)],
    hidden: ["Down in the config's onError, hidden by ApiError in the config's onError"],
  },
  { name: 'nothing for an override', options: { onError: [on(Down, poison), on(Error, retry)], outage }, hidden: [] },
  { name: 'nothing for a catch-all in the config', options: { outage }, config: [on(Error, retry)], hidden: [] },
  {
    name: 'nothing for a class before causedBy',
    options: { onError: [on(ApiError, poison)], outage: outageOf(causedBy(Down)) },
    hidden: [],
  },
  { name: 'nothing for two outage rules', options: { outage: outageOf(ApiError, Down) }, hidden: [] },
])('the check for hidden rules reports $name', async ({ options, config, hidden }) => {
  expect(await warningsOf({ ...billing(() => success(), options), onError: config })).toEqual(hidden);
});

it('explain shows the plugins, the rules in order with the hidden ones, and that redact is set', async () => {
  const config = {
    ...billing(() => success(), {
      onError: [on(ApiError, poison)],
      outage: outageOf(Down, ConnectionFailure),
      redact: [/secret/],
      plugins: [audit],
    }),
    onError: [on(Declined, poison), on(RangeError, poison)],
    plugins: [{ name: 'tenant', after: ['tracing'] }, { name: 'tracing' }],
  };
  const expected = [
    '  plugins       tracing, tenant, audit',
    '  errors        onError has rules for ApiError',
    '                bank is down: Down (hidden by ApiError), ConnectionFailure',
    "                the config's onError has rules for Declined (hidden by ApiError), RangeError",
    '                every other error is retried',
    '  redact        set',
  ].join('\n');
  await using kit = await testRuntime(config);

  const { stdout } = await runCli(['explain'], { config });

  expect(stdout).toContain(expected);
  expect(stdout).not.toContain('secret');
  const [handler] = explain(kit.runtime).handlers;
  expect(handler?.plugins).toEqual(expect.arrayContaining(['tracing', 'tenant', 'audit']));
  expect(handler?.rules?.[1]).toEqual({ source: 'outage', error: 'Down', dependency: 'bank', hiddenBy: 'ApiError' });
});
