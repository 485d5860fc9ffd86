// The plugin check reports faulty plugins and accepts correct ones.
import { expect, it } from 'vitest';
import { skip, success, type Delivery, type Outcome, type Plugin } from '../../../../../src/index.js';
import { toError } from '../../../../../src/core/base/errors.js';
import { auditLog, healthEndpoint, rateLimit, drainOnSignals, slowHandlerWarning } from '../../../../../src/plugins.js';
import { checkPlugin, type PluginCheckOptions } from '../../../../../src/testing.js';
import { HandlerTiming } from '../../../../../examples/05-plugin/handler-timing.js';
import { OutcomeCounter } from '../../../../../examples/05-plugin/outcome-counter.js';
import { unhandledDuring } from '../../../../support/unhandled.js';

type Next = () => Outcome | Promise<Outcome>;
/** The same for each plugin that is made, or made for each. */
type Hooks = Partial<Plugin> | (() => Partial<Plugin>);
type Publish = NonNullable<Plugin['aroundPublish']>;

/** What each problem says, without what was going on, each once. */
async function problemsOf(plugin: Hooks, options?: PluginCheckOptions): Promise<readonly string[]> {
  const hooks = typeof plugin === 'function' ? plugin : () => plugin;
  const problems = await checkPlugin(() => ({ name: 'p', ...hooks() }), options);
  return [...new Set(problems.map((problem) => problem.replace(/^[^:]*: /, '')))];
}

it.each<[string, () => Plugin]>([
  ['without hooks', () => ({ name: 'p' })],
  ['with an "after" list that repeats a name', () => ({ name: 'p', after: ['a', 'b', 'a'] })],
  ['drainOnSignals', () => drainOnSignals()],
  ['rateLimit', () => rateLimit({ perSecond: 2 })],
  ['slowHandlerWarning', () => slowHandlerWarning({ afterMs: 1_000, repeat: true })],
  ['auditLog', () => auditLog({ write: () => Promise.resolve() })],
  ['healthEndpoint', () => healthEndpoint({ port: 0 })],
  ['the example HandlerTiming', () => new HandlerTiming()],
  ['the example OutcomeCounter', () => new OutcomeCounter(() => undefined)],
])('checkPlugin finds no problems in a correct plugin: %s', async (_, newPlugin) => {
  expect(await checkPlugin(newPlugin)).toEqual([]);
});

const never = (): Promise<never> => new Promise(() => undefined);
const error = new Error('of the plugin');
const throwing = (): never => {
  throw error;
};

const DAMAGES_EVENTS = 'aroundPublish makes a workflow event unreadable; skip requests with "isWorkflowEvent"';
const shortening: Publish = ({ topic, message }, next) => {
  const isLarge = (message.payload?.length ?? 0) > 1_000_000;
  return next({ topic, message: isLarge ? { ...message, payload: Buffer.from('"reference"') } : message });
};

it.each<[string, Hooks, string]>([
  [
    'calls next() twice',
    { aroundHandler: async (_, next) => (await next(), next()) },
    'aroundHandler calls next() more than once',
  ],
  ['does not call next()', { aroundHandler: () => success() }, 'aroundHandler ends without calling next()'],
  [
    'throws before next()',
    { aroundHandler: throwing },
    'aroundHandler ends without calling next(), by throwing Error: of the plugin',
  ],
  [
    'does not await next()',
    { aroundHandler: (_, next) => (void Promise.resolve(next()).catch(() => undefined), success()) },
    'aroundHandler does not await next()',
  ],
  [
    'replaces the outcome',
    { aroundHandler: async (_, next) => (await next(), skip('by the plugin')) },
    'aroundHandler does not return the result of next(): got the outcome skip, expected the outcome success',
  ],
  [
    'returns nothing',
    { aroundHandler: async (_, next) => (await next(), undefined as never) },
    'aroundHandler must return an outcome, got undefined',
  ],
  [
    'swallows errors',
    { aroundHandler: async (_, next) => Promise.resolve(next()).catch(() => success()) },
    'aroundHandler swallows the error of next()',
  ],
  [
    'wraps errors',
    { aroundHandler: async (_, next: Next) => Promise.resolve().then(next).catch(throwing) },
    'aroundHandler replaces the error from next() with a different one: Error: of the plugin',
  ],
  [
    'throws after next()',
    { aroundHandler: async (_, next) => (await next(), throwing()) },
    'aroundHandler throws although next() succeeded: Error: of the plugin',
  ],
  ['serialises handler runs', oneByOne, 'the plugin allows only 1 of 4 concurrent handler runs'],
  [
    'ignores the abort signal',
    { aroundHandler: (delivery, next) => Promise.resolve().then(next).catch(hangingOnceAborted(delivery)) },
    "a run does not end although its delivery's signal has aborted",
  ],
  [
    'publishes twice',
    { aroundPublish: async (m, next) => (await next(m), next(m)) },
    'aroundPublish calls next() more than once',
  ],
  ['publishes nothing', { aroundPublish: async () => undefined }, 'aroundPublish ends without calling next()'],
  [
    'does not await the publish',
    { aroundPublish: async (m, next) => void next(m).catch(() => undefined) },
    'aroundPublish does not await next()',
  ],
  [
    'swallows a publish error',
    { aroundPublish: (async (m, next) => next(m).catch(() => undefined)) satisfies Publish },
    'aroundPublish swallows the error of next()',
  ],
  [
    'passes no message to next()',
    { aroundPublish: async (_, next) => next(undefined as never) },
    'aroundPublish must call next() with a topic and a message, got undefined',
  ],
  ['replaces the payload of large workflow events', { aroundPublish: shortening }, DAMAGES_EVENTS],
  [
    'does not restore the payloads that it replaces',
    { aroundPublish: shortening, onReceive: () => undefined },
    'onReceive does not restore a payload of 4194304 bytes',
  ],
  ['throws in onReceive', { onReceive: throwing }, 'onReceive throws Error: of the plugin'],
  [
    'has an asynchronous onCreate',
    { onCreate: () => Promise.reject(error) as never },
    'onCreate throws TypeError: plugin "p": onCreate must be synchronous; do asynchronous work in aroundPublish',
  ],
  [
    "swallows a step's error",
    { aroundStep: (_, next) => next().catch(() => 0) },
    'aroundStep swallows the error of next()',
  ],
  ['throws in onWorkflowStatus', { onWorkflowStatus: throwing }, 'onWorkflowStatus throws Error: of the plugin'],
  ['throws in onSettled', { onSettled: throwing }, 'onSettled throws Error: of the plugin'],
  [
    'rejects in onDeadLettered',
    { onDeadLettered: () => Promise.reject(error) as never },
    'onDeadLettered throws Error: of the plugin',
  ],
  ['throws in onStart', { onStart: throwing }, 'onStart throws Error: of the plugin'],
  ['throws in onDrain', { onDrain: throwing }, 'onDrain throws Error: of the plugin'],
  ['throws in onClose', { onClose: throwing }, 'onClose throws Error: of the plugin'],
  ['hangs in onDrain', { onDrain: never }, 'onDrain had not ended when the runtime had closed'],
])('checkPlugin detects a plugin that %s', async (_, plugin, problem) => {
  const found: (readonly string[])[] = [];

  const unhandled = await unhandledDuring(async () => void found.push(await problemsOf(plugin)));

  expect(found.flat()).toContain(problem);
  expect(unhandled).toEqual([]);
});

it('checkPlugin detects damaged workflow events even if `replaces` is set', async () => {
  expect(await problemsOf({ aroundPublish: shortening }, { replaces: true })).toEqual([DAMAGES_EVENTS]);
});

it('checkPlugin waits for a slow aroundStep hook if `replaces` is set', async () => {
  const aroundStep: Plugin['aroundStep'] = (_, next) => new Promise((resolve) => setTimeout(resolve, 100)).then(next);

  expect(await problemsOf({ aroundStep }, { replaces: true })).toEqual([]);
});

it('checkPlugin finds no problems in a plugin whose encoding makes payloads larger', async () => {
  const hex: Partial<Plugin> = {
    aroundPublish(request, next) {
      const { message } = request;
      if (request.isWorkflowEvent === true || message.payload === null) return next(request);
      const payload = Buffer.from(Buffer.from(message.payload).toString('hex'));
      return next({ ...request, message: { ...message, payload, properties: { encoding: 'hex' } } });
    },
    onReceive: ({ message: { payload, properties } }) =>
      payload !== null && properties['encoding'] === 'hex'
        ? Buffer.from(Buffer.from(payload).toString(), 'hex')
        : undefined,
  };

  expect(await problemsOf(hex)).toEqual([]);
});

function oneByOne(): Partial<Plugin> {
  let last: Promise<unknown> = Promise.resolve();
  return {
    aroundHandler: (_, next) => {
      const run = last.then(next, next);
      last = run;
      return run;
    },
  };
}

function hangingOnceAborted({ signal }: Delivery): (error: unknown) => Promise<never> {
  return (thrown) => (signal.aborted ? never() : Promise.reject(toError(thrown)));
}

it("checkPlugin detects a plugin that leaves a timer on the runtime's clock", async () => {
  const plugin: Partial<Plugin> = { onStart: ({ clock }) => void clock.setTimer(3_600_000, () => undefined) };

  expect(await problemsOf(plugin)).toEqual(["after onClose, timers are left on the runtime's clock: 1"]);
});

it('checkPlugin detects a plugin that leaks process timers and listeners', async () => {
  const timers: NodeJS.Timeout[] = [];
  const limit = process.getMaxListeners();
  process.setMaxListeners(100);
  const listener = (): void => undefined;
  const onStart = (): void => {
    // Several: one of another test file of this process may end meanwhile.
    for (let i = 0; i < 5; i += 1) timers.push(setInterval(() => undefined, 60_000));
    process.on('SIGWINCH', listener);
  };
  const problems = await checkPlugin(() => ({ name: 'p', onStart }));
  for (const timer of timers) clearInterval(timer);
  for (let i = process.listenerCount('SIGWINCH'); i > 0; i -= 1) process.off('SIGWINCH', listener);
  process.setMaxListeners(limit);

  expect(problems.toSorted()).toEqual([
    'after onClose, the plugin leaks a resource on every run: listener SIGWINCH',
    'after onClose, the plugin leaks a resource on every run: resource Timeout',
  ]);
});

it(
  'checkPlugin detects a plugin that hangs in onStart or onClose, and still returns',
  { timeout: 120_000 },
  async () => {
    expect(await problemsOf({ onStart: never })).toContain('runtime startup never ended; onStart had not ended');
    expect(await problemsOf({ onClose: never })).toContain('onClose had not ended when the runtime had closed');
  },
);

it('checkPlugin lets a plugin skip or delay handler runs if `replaces` or `holdsBack` is set', async () => {
  const replacing: Partial<Plugin> = { aroundHandler: () => skip('switched off') };

  expect(await problemsOf(replacing, { replaces: true })).toEqual([]);
  expect(await problemsOf(oneByOne, { holdsBack: true })).toEqual([]);
});

it('checkPlugin prefixes each reported problem with the name of the test scenario that found it', async () => {
  const swallowing: Partial<Plugin> = {
    aroundHandler: async (_, next) =>
      Promise.resolve()
        .then(next)
        .catch(() => success()),
  };

  expect(await checkPlugin(() => ({ name: 'p', ...swallowing }))).toContain(
    'a handler throws and rejects: aroundHandler swallows the error of next()',
  );
});

it.each<[string, unknown, unknown, readonly string[]]>([
  [
    'a plugin in place of a factory',
    { name: 'p' },
    {},
    ['checkPlugin: expected a plugin factory such as () => new MyPlugin(), got an object'],
  ],
  ['a factory that throws', throwing, {}, ['the plugin factory threw: of the plugin']],
  ['a factory that returns nothing', () => undefined, {}, ['the factory must return a plugin, got undefined']],
  [
    'a misspelt hook',
    () => ({ name: 'p', onSettld: () => undefined }),
    {},
    ['plugin "p": unknown option "onSettld", did you mean "onSettled"?'],
  ],
  [
    'an unknown option',
    () => ({ name: 'p' }),
    { replace: true },
    ['checkPlugin: unknown option "replace", did you mean "replaces"?'],
  ],
])('checkPlugin reports %s as a problem instead of throwing', async (_, newPlugin, options, problems) => {
  expect(await checkPlugin(newPlugin as never, options as never)).toEqual(problems);
});

it('checkPlugin lets a plugin reject an oversized workflow start, but not an ordinary one', async () => {
  const rejectingAbove =
    (maxBytes: number): Publish =>
    (request, next) =>
      (request.message.payload?.length ?? 0) > maxBytes ? Promise.reject(error) : next(request);

  expect(await problemsOf({ aroundPublish: rejectingAbove(1_000_000) })).toEqual([]);
  expect(await problemsOf({ aroundPublish: rejectingAbove(10) })).toEqual([error.message]);
});

it('checkPlugin reports a factory that throws on its second call', async () => {
  let calls = 0;

  expect(await checkPlugin(() => (++calls === 1 ? { name: 'p' } : throwing()))).toEqual([
    'the plugin factory failed when it was called again: of the plugin',
  ]);
});

it('checkPlugin names the hook that passes a null message to next()', async () => {
  const aroundPublish: Publish = ({ topic }, next) => next({ topic, message: null as never });

  expect(await problemsOf({ aroundPublish })).toContain(
    'aroundPublish must call next() with a topic and a message, got an object',
  );
});
