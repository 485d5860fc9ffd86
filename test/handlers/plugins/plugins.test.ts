// Every hook of several plugins, in the order that docs/guides/integrations/plugins.md states, when things fail.
import { beforeEach, describe, expect, it } from 'vitest';
import {
  defineHandler,
  fatal,
  fixedBackoff,
  poison,
  retry,
  seconds,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type Outcome,
  type Plugin,
  type Runtime,
} from '../../../src/index.js';
import { World } from '../../support/fixtures/runtime-world.js';
import { unhandledDuring } from '../../support/unhandled.js';

const orders = topic('orders');
const receipts = topic('receipts');

let world: World;
let trace: string[];
beforeEach(() => {
  world = new World();
  trace = [];
});

/** Writes down each of its hooks; those of `own` come in place of its own. */
function traced(name: string, own: Partial<Plugin> = {}): Plugin {
  const note = (what: string): void => void trace.push(`${name} ${what}`);
  const around = async <T>(what: string, next: () => T | Promise<T>): Promise<T> => {
    note(`${what} begins`);
    try {
      const result = await next();
      note(`${what} ends`);
      return result;
    } catch (error) {
      note(`${what} fails: ${(error as Error).message}`);
      throw error;
    }
  };
  return {
    name,
    aroundHandler: (_, next) => around('run', next),
    aroundPublish: (request, next) => around('publish', () => next(request)),
    onStart: () => note('start'),
    onSettled: ({ outcome }) => note(`settled ${outcome}`),
    onDeadLettered: ({ cause }) => note(`dead-lettered ${cause ?? ''}`),
    onDrain: () => note('drain'),
    onClose: () => note('close'),
    ...own,
  };
}

function start(
  handle: (delivery: Delivery) => Outcome | Promise<Outcome>,
  plugins: readonly Plugin[],
  options: HandlerOptions = {},
): Promise<Runtime> {
  const redelivery = { backoff: fixedBackoff(seconds(1)), maxDeliveries: 2 };
  const handler = defineHandler({ name: 'h', source: orders, subscription: 's', redelivery, ...options, handle });
  return world.start({ handlers: [handler], plugins });
}

/** The trace of one message, without start and end. */
async function traceOf(
  handle: (delivery: Delivery) => Outcome | Promise<Outcome>,
  plugins: readonly Plugin[],
  forMs = 0,
): Promise<readonly string[]> {
  await start(handle, plugins);
  trace.length = 0;
  await world.publish('orders', 1);
  await world.clock.advanceBy(forMs);
  return trace;
}

const unended = (): readonly unknown[] =>
  world.log.filter(({ message }) => message === 'plugin hook is still running').map(({ fields }) => fields);

const failing = (what: string) => (): never => {
  throw new Error(what);
};

describe('starting a runtime with plugins', () => {
  it('closes the started plugins in reverse order if one fails, and starts no more', async () => {
    const plugins = [
      traced('a'),
      traced('b'),
      traced('c', { onStart: () => (trace.push('c start'), Promise.reject(new Error('no licence'))) }),
      traced('d'),
    ];
    await expect(start(() => success(), plugins)).rejects.toThrow('no licence');
    expect(trace).toEqual(['a start', 'b start', 'c start', 'b close', 'a close']);
  });

  it('awaits each onStart in turn, and all of them before the first delivery', async () => {
    const slow = traced('a', {
      onStart: async () => {
        await new Promise<void>((resolve) => world.clock.setTimer(1_000, resolve));
        trace.push('a start');
      },
    });
    await world.publish('orders', 1);
    const starting = start(() => (trace.push('handler'), success()), [slow, traced('b')]);
    await world.clock.advanceBy(999);
    expect(trace).toEqual([]);
    await world.clock.advanceBy(1);
    await starting;
    expect(trace.slice(0, 5)).toEqual(['a start', 'b start', 'a run begins', 'b run begins', 'handler']);
  });

  it('logs the name of a plugin whose onStart has not finished after 10 s', async () => {
    let go: () => void = () => undefined;
    const waiting = traced('b', { onStart: () => new Promise((resolve) => (go = resolve)) });
    const starting = start(() => success(), [traced('a'), waiting]);
    await world.clock.advanceBy(seconds(10) - 1);
    expect(unended()).toEqual([]);
    await world.clock.advanceBy(1);
    expect(unended()).toEqual([{ plugin: 'b', hook: 'onStart' }]);
    go();
    expect((await starting).state).toBe('running');
  });

  it("gives each plugin the runtime's clock, transport and health", async () => {
    const seen: unknown[] = [];
    const plugin: Plugin = {
      name: 'p',
      onStart: (runtime) =>
        void seen.push(
          runtime.clock,
          runtime.transport,
          runtime.health().map(({ handler, state }) => [handler, state]),
        ),
    };
    await start(() => success(), [plugin]);
    expect(seen).toEqual([world.clock, 'embedded', [['h', 'running']]]);
  });
});

describe('processing a message with plugins', () => {
  it('nests the aroundHandler and aroundPublish hooks in list order, with the first plugin outermost', async () => {
    expect(
      await traceOf(() => (trace.push('handler'), success(receipts.message(1))), [traced('a'), traced('b')]),
    ).toEqual([
      'a run begins',
      'b run begins',
      'handler',
      'b run ends',
      'a run ends',
      'a publish begins',
      'b publish begins',
      'b publish ends',
      'a publish ends',
      'a settled success',
      'b settled success',
    ]);
  });

  it('orders plugins by `after`, not by their position in the list', async () => {
    expect(await traceOf(() => success(), [traced('b', { after: ['a'] }), traced('a')])).toEqual([
      'a run begins',
      'b run begins',
      'b run ends',
      'a run ends',
      'a settled success',
      'b settled success',
    ]);
  });

  it("passes a handler's error through every aroundHandler hook, and then calls each plugin's onSettled", async () => {
    expect(await traceOf(failing('busy'), [traced('a'), traced('b')], seconds(1))).toEqual([
      'a run begins',
      'b run begins',
      'b run fails: busy',
      'a run fails: busy',
      'a settled retry',
      'b settled retry',
      'a run begins',
      'b run begins',
      'b run fails: busy',
      'a run fails: busy',
      'a settled retry',
      'b settled retry',
      'a dead-lettered redeliveries-exhausted',
      'b dead-lettered redeliveries-exhausted',
    ]);
  });

  it('skips the inner plugins and the handler if a plugin throws first', async () => {
    const plugins = [traced('a'), traced('b', { aroundHandler: failing('not today') }), traced('c')];
    expect(await traceOf(() => (trace.push('handler'), success()), plugins)).toEqual([
      'a run begins',
      'a run fails: not today',
      'a settled retry',
      'b settled retry',
      'c settled retry',
    ]);
  });

  it('fails and publishes nothing if a plugin throws after the handler succeeded', async () => {
    const own: Partial<Plugin> = { aroundHandler: async (_, next) => (await next(), failing('too late')()) };
    expect(await traceOf(() => success(receipts.message(1)), [traced('a'), traced('b', own)])).toEqual([
      'a run begins',
      'a run fails: too late',
      'a settled retry',
      'b settled retry',
    ]);
    expect(await world.read('receipts')).toEqual([]);
  });

  it('fails and leaves its message unacknowledged if a plugin rejects its publish', async () => {
    const plugins = [traced('a'), traced('b', { aroundPublish: failing('no publishing') })];
    expect(await traceOf(() => success(receipts.message(1)), plugins)).toEqual([
      'a run begins',
      'b run begins',
      'b run ends',
      'a run ends',
      'a publish begins',
      'a publish fails: no publishing',
      'a settled retry',
      'b settled retry',
    ]);
    expect(world.backlog('orders', 's')).toBe(1);
  });
});

describe('plugin hooks that only observe events', () => {
  it('are logged by name if they throw or reject, and do not affect later plugins', async () => {
    const bad = traced('bad', {
      onSettled: failing('x'),
      onDeadLettered: () => Promise.reject(new Error('y')) as never,
    });
    expect(await traceOf(() => poison('broken'), [bad, traced('good')])).toEqual([
      'bad run begins',
      'good run begins',
      'good run ends',
      'bad run ends',
      'good settled poison',
      'good dead-lettered poison',
    ]);
    expect(await world.deadLetters('orders', 's')).toHaveLength(1);
    const failures = world.log.filter(({ message }) => message === 'plugin hook failed').map(({ fields }) => fields);
    expect(failures).toMatchObject([
      { plugin: 'bad', hook: 'onSettled', error: new Error('x') },
      { plugin: 'bad', hook: 'onDeadLettered', error: new Error('y') },
    ]);
  });
});

describe('a shutdown with plugins', () => {
  it('calls onDrain in order, waits for runs, and calls onClose in reverse, even when hooks fail', async () => {
    const bad = traced('b', {
      onDrain: () => (trace.push('b drain'), Promise.reject(new Error('x'))),
      onClose: () => (trace.push('b close'), failing('y')()),
    });
    const finish = (): Promise<Outcome> =>
      new Promise((resolve) => world.clock.setTimer(seconds(5), () => resolve(success())));
    const runtime = await start(finish, [traced('a'), bad, traced('c')]);
    await world.publish('orders', 1);
    await world.clock.advanceBy(0);
    trace.length = 0;
    expect(await world.drain(runtime)).toEqual({ complete: true, stillRunning: [] });
    expect(trace).toEqual([
      'a drain',
      'b drain',
      'c drain',
      'c run ends',
      'b run ends',
      'a run ends',
      'a settled success',
      'b settled success',
      'c settled success',
      'c close',
      'b close',
      'a close',
    ]);
  });

  it('aborts a running handler at the deadline, leaves its message unacknowledged, and closes all plugins', async () => {
    const untilTold = ({ signal }: Delivery): Promise<Outcome> =>
      new Promise((_, reject) => signal.addEventListener('abort', () => reject(new Error('told to end'))));
    const hanging = traced('a', { onDrain: () => (trace.push('a drain'), new Promise(() => undefined)) });
    const runtime = await start(untilTold, [hanging, traced('b')]);
    await world.publish('orders', 1);
    await world.clock.advanceBy(0);
    trace.length = 0;
    expect(await world.drain(runtime, seconds(2))).toMatchObject({ complete: false, stillRunning: [] });
    expect(trace).toEqual([
      'a drain',
      'b drain',
      'b run fails: told to end',
      'a run fails: told to end',
      'b close',
      'a close',
    ]);
    expect(world.backlog('orders', 's')).toBe(1);
  });

  it('logs only the plugin whose onDrain missed the deadline', async () => {
    const hanging = traced('a', { onDrain: () => new Promise(() => undefined) });
    const runtime = await start(() => success(), [hanging, traced('b')]);
    expect(await world.drain(runtime, seconds(2))).toEqual({ complete: false, stillRunning: [] });
    expect(unended()).toEqual([{ plugin: 'a', hook: 'onDrain' }]);
  });

  it('closes every plugin within the overall timeout, even if one hangs in onClose', async () => {
    const hanging = traced('b', { onClose: () => (trace.push('b close'), new Promise(() => undefined)) });
    const slow = traced('a', {
      onClose: async () => {
        await new Promise<void>((resolve) => world.clock.setTimer(seconds(5), resolve));
        trace.push('a closed');
      },
    });
    const handler = defineHandler({ name: 'h', source: orders, subscription: 's', handle: () => success() });
    const plugins = [slow, hanging, traced('c')];
    const runtime = await world.start({ handlers: [handler], plugins, callTimeoutMs: seconds(12) });
    trace.length = 0;
    const draining = runtime.drain();
    await world.clock.advanceBy(seconds(11));
    expect([trace, runtime.state]).toEqual([
      ['a drain', 'b drain', 'c drain', 'c close', 'b close', 'a closed'],
      'draining',
    ]);
    await world.clock.advanceBy(seconds(1));
    expect(await draining).toEqual({ complete: true, stillRunning: [] });
    expect(unended()).toEqual([{ plugin: 'b', hook: 'onClose' }]);
    expect(world.clock.pendingTimers).toEqual([]);
  });

  it('waits for each plugin to close before closing the next', async () => {
    const slow = traced('b', {
      onClose: async () => {
        await new Promise<void>((resolve) => world.clock.setTimer(seconds(5), resolve));
        trace.push('b closed');
      },
    });
    const runtime = await start(() => success(), [traced('a'), slow]);
    trace.length = 0;
    await world.drain(runtime);
    expect(trace).toEqual(['a drain', 'b drain', 'b closed', 'a close']);
    expect(unended()).toEqual([]);
  });

  it('fails a publish with ALREADY_CLOSED if an aroundPublish hook hangs without calling next()', async () => {
    const holding: Plugin = { name: 'a', aroundPublish: () => new Promise(() => undefined) };
    const runtime = await start(() => success(), [holding]);
    const publishing = runtime.publisher(receipts).publish(1);
    await Promise.all([expect(publishing).rejects.toMatchObject({ code: 'ALREADY_CLOSED' }), world.drain(runtime)]);
    expect(await world.read('receipts')).toEqual([]);
  });

  it('reports a failed publish only to its caller if the outer of two plugins does not await next()', async () => {
    const hasty: Plugin = { name: 'a', aroundPublish: async (request, next) => void next(request) };
    const passing: Plugin = { name: 'b', aroundPublish: (request, next) => next(request) };
    const runtime = await start(() => success(), [hasty, passing]);

    const unhandled = await unhandledDuring(async () => {
      const publishing = runtime.publisher(receipts).publish('x'.repeat(6_000_000));
      await Promise.all([
        expect(publishing).rejects.toMatchObject({ code: 'PUBLISH_REFUSED' }),
        world.clock.advanceBy(100),
      ]);
    });

    expect(unhandled).toEqual([]);
  });

  it('aborts the signal passed to an onClose hook that does not finish in time', async () => {
    const untilTold = traced('a', {
      onClose: (signal) =>
        new Promise((resolve) => {
          signal?.addEventListener('abort', () => {
            trace.push('a told');
            resolve();
          });
        }),
    });
    const runtime = await start(() => success(), [untilTold]);
    trace.length = 0;
    await world.drain(runtime);
    expect(trace).toEqual(['a drain', 'a told']);
  });

  it('stops waiting for a hanging handler if a plugin calls close()', async () => {
    world.endsEarly = true;
    let hurry: () => void = () => undefined;
    const impatient = traced('a', { onStart: (runtime) => void (hurry = () => void runtime.close()) });
    const runtime = await start(() => new Promise(() => undefined), [impatient]);
    await world.publish('orders', 1);
    await world.clock.advanceBy(0);
    const draining = runtime.drain({ deadlineMs: seconds(600) });
    await world.clock.advanceBy(seconds(10));
    trace.length = 0;
    hurry();
    await world.clock.advanceBy(seconds(2));
    expect(await draining).toEqual({ complete: false, stillRunning: ['h'] });
    expect(trace).toEqual(['a close']);
  });

  it('caused by a fatal outcome also calls onDrain and onClose', async () => {
    const runtime = await start(() => fatal('no licence'), [traced('a')]);
    trace.length = 0;
    await world.publish('orders', 1);
    await world.clock.advanceBy(seconds(1));
    await expect(runtime.closed).rejects.toMatchObject({ code: 'HANDLER_REQUESTED_STOP' });
    expect(trace).toEqual(['a run begins', 'a run ends', 'a settled fatal', 'a drain', 'a close']);
  });

  it('calls no delivery hooks for messages that wait for a retry', async () => {
    const runtime = await start(() => retry(), [traced('a')]);
    await world.publish('orders', 1);
    await world.clock.advanceBy(0);
    trace.length = 0;
    await world.drain(runtime);
    expect(trace).toEqual(['a drain', 'a close']);
  });
});
