// When batches start, which deliveries they contain, and which outcome each delivery gets.
import {
  Runtime,
  bytesCodec,
  defineHandler,
  fixedBackoff,
  hours,
  poison,
  retry,
  skip,
  success,
  topic,
  type BatchOptions,
  type Delivery,
  type HandlerOptions,
  type Outcome,
  type Plugin,
} from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { pairedWith } from '../../../support/outcome-of-each.js';

type Answer = (names: readonly string[], deliveries: readonly Delivery[]) => unknown;

type Options = BatchOptions & { concurrency?: number; takesMs?: number; answer?: Answer };

/** A worker whose batches are written down as `time: names`. */
class Bench {
  readonly clock = new FakeClock(0);
  readonly broker = new EmbeddedBroker({ clock: this.clock });
  readonly batches: string[] = [];
  readonly #resolvers = new Map<string | undefined, (text: string) => void>();
  /** Runs of the batch handler going on now, and the most at a time. */
  running = 0;
  most = 0;
  runtime!: Runtime;

  async start(options: Options, more: HandlerOptions = {}): Promise<this> {
    const { concurrency = 1, takesMs = 0, answer = () => success(), ...batch } = options;
    const silent = (): void => undefined;
    const observer: Plugin = {
      name: 'observer',
      aroundHandler: async ({ key }, next) => {
        try {
          const outcome = await next();
          this.#resolvers.get(key)?.(
            outcome.kind === 'success' ? 'success' : `${outcome.kind}: ${outcome.failure.reason}`,
          );
          return outcome;
        } catch (thrown) {
          if (!String(thrown).includes('its batch is split')) {
            this.#resolvers.get(key)?.(`error: ${(thrown as Error).message}`);
          }
          throw thrown;
        }
      },
    };
    const handler = defineHandler({
      name: 'h',
      source: topic('in', { codec: bytesCodec }),
      subscription: 's',
      concurrency,
      batch,
      redelivery: { backoff: fixedBackoff(hours(1)) },
      ...more,
      handle: async (deliveries) => {
        const names = deliveries.map(({ key }) => key!);
        this.batches.push(`${this.clock.now()}: ${names.join(' ')}`);
        this.most = Math.max(this.most, ++this.running);
        if (takesMs > 0) await this.wait(takesMs);
        this.running--;
        return answer(names, deliveries) as Outcome;
      },
    });
    this.runtime = await Runtime.start({
      transport: embedded({ broker: this.broker }),
      handlers: [handler],
      plugins: [observer],
      logger: { debug: silent, info: silent, warn: silent, error: silent },
    });
    return this;
  }

  wait(ms: number): Promise<void> {
    return new Promise((resolve) => this.clock.setTimer(ms, resolve));
  }

  /** What the delivery gets, as a text. */
  join(key: string, payloadBytes = 1): Promise<string> {
    void this.broker.publish('in', { key, payload: new Uint8Array(payloadBytes), properties: {} });
    return new Promise((resolve) => this.#resolvers.set(key, resolve));
  }

  joinAll(names: string): Promise<string[]> {
    return Promise.all(names.split(' ').map((name) => this.join(name)));
  }
}

describe('a call of a batch handler starts', () => {
  it('immediately when the batch is full', async () => {
    const bench = await new Bench().start({ maxMessages: 3, maxWaitMs: 1_000 });
    void bench.joinAll('a b c');
    await bench.clock.advanceBy(0);

    expect(bench.batches).toEqual(['0: a b c']);
  });

  it("maxWaitMs after the batch's first message, not its last", async () => {
    const bench = await new Bench().start({ maxWaitMs: 100 });
    void bench.join('a');
    await bench.clock.advanceBy(60);
    void bench.join('b');
    await bench.clock.advanceBy(39);
    expect(bench.batches).toEqual([]);
    await bench.clock.advanceBy(1);

    expect(bench.batches).toEqual(['100: a b']);
  });

  it('on a later event loop turn, not synchronously, when maxWaitMs is 0', async () => {
    const bench = await new Bench().start({ maxWaitMs: 0 });
    void bench.joinAll('a b');
    expect(bench.batches).toEqual([]);
    await bench.clock.advanceBy(0);

    expect(bench.batches).toEqual(['0: a b']);
  });

  it('before the batch would exceed maxBytes', async () => {
    const bench = await new Bench().start({ maxBytes: 10, maxWaitMs: 100 });
    for (const [name, bytes] of [
      ['a', 4],
      ['b', 4],
      ['c', 4],
    ] as const) {
      void bench.join(name, bytes);
    }
    await bench.clock.advanceBy(200);

    expect(bench.batches).toEqual(['0: a b', '100: c']);
  });

  it('with only one message if that message alone exceeds maxBytes', async () => {
    const bench = await new Bench().start({ maxBytes: 10, concurrency: 9 });
    void bench.join('small', 1);
    void bench.join('large', 50);
    await bench.clock.advanceBy(0);

    expect(bench.batches).toEqual(['0: small', '0: large']);
  });

  it('without waiting for maxWaitMs during a shutdown', async () => {
    const bench = await new Bench().start({ maxWaitMs: 1_000 });
    void bench.joinAll('a b');
    await bench.clock.advanceBy(1);
    void bench.runtime.drain();
    await bench.clock.advanceBy(0);

    expect(bench.batches).toEqual(['1: a b']);
  });

  it('only when a concurrency slot is free, and includes the messages that arrived during the wait', async () => {
    const bench = await new Bench().start({ maxMessages: 4, maxWaitMs: 10, takesMs: 100 });
    void bench.join('a');
    await bench.clock.advanceBy(20);
    void bench.join('b');
    await bench.clock.advanceBy(50);
    void bench.joinAll('c d e f');
    await bench.clock.advanceBy(500);

    expect(bench.batches).toEqual(['10: a', '110: b c d e', '220: f']);
  });

  it('while other batches are still running, up to the concurrency limit', async () => {
    const bench = await new Bench().start({ maxMessages: 1, concurrency: 3, takesMs: 100 });
    void bench.joinAll('a b c d e');
    await bench.clock.advanceBy(500);

    expect(bench.batches).toEqual(['0: a', '0: b', '0: c', '100: d', '100: e']);
  });

  it('even after the handler threw synchronously for earlier batches', async () => {
    const boom = new Error('boom');
    const thrower: Answer = () => {
      throw boom;
    };
    const bench = await new Bench().start({ maxMessages: 1, answer: thrower });
    const outcomes = Promise.all(Array.from({ length: 100 }, (_, i) => bench.join(String(i))));
    await bench.clock.advanceBy(0);

    expect(new Set(await outcomes)).toEqual(new Set(['error: boom']));
  });
});

describe('each message passed to a batch handler gets', () => {
  const outcomesOf = async (answer: Answer): Promise<[string[], Bench]> => {
    const bench = await new Bench().start({ maxMessages: 3, answer });
    const outcomes = bench.joinAll('a b c');
    await bench.clock.advanceBy(0);
    return [await outcomes, bench];
  };

  it('the single outcome returned for the batch', async () => {
    const [outcomes] = await outcomesOf(() => retry('later'));
    expect(outcomes).toEqual(['retry: later', 'retry: later', 'retry: later']);
  });

  it('its own outcome from a returned Map', async () => {
    const [outcomes] = await outcomesOf((_, all) => pairedWith(all, [success(), poison('bad'), skip('seen')]));
    expect(outcomes).toEqual(['success', 'poison: bad', 'skip: seen']);
  });

  it('the error that the handler threw', async () => {
    const [outcomes] = await outcomesOf(() => {
      throw new Error('boom');
    });
    expect(outcomes).toEqual(['error: boom', 'error: boom', 'error: boom']);
  });

  it('a fatal outcome if the handler returned an array, without an unhandled rejection', async () => {
    const [outcomes] = await outcomesOf(() => [success(), success(), Promise.reject(new Error('unheard'))]);
    expect(outcomes).toEqual(Array(3).fill(expect.stringMatching(/^fatal: .*an array does not say.*return a Map/)));
  });

  it('a failure if the returned Map has other keys, without an unhandled rejection', async () => {
    const [outcomes] = await outcomesOf(
      (names) => new Map(names.map((name) => [name, Promise.reject(new Error(name))])),
    );
    expect(outcomes).toEqual(Array(3).fill(expect.stringMatching(/^retry: .*its Map lacks this delivery as a key/)));
  });

  it('a failure if its element is not an outcome, without an unhandled rejection', async () => {
    const [outcomes] = await outcomesOf((_, all) =>
      pairedWith(all, [success(), undefined, Promise.reject(new Error('unheard'))] as Outcome[]),
    );
    expect(outcomes).toEqual([
      'success',
      'retry: handler "h": each element that a batch handler returns must be an outcome such as success(), got undefined',
      'retry: handler "h": each element that a batch handler returns must be an outcome such as success(), got an instance of Promise (await it first)',
    ]);
  });

  it.each([
    ['nothing', undefined, 'got undefined'],
    ['a lookalike outcome', { kind: 'success', messages: [] }, 'got an object'],
  ])('a failure if the handler returned %s', async (_, result, said) => {
    const [outcomes] = await outcomesOf(() => result);
    expect(new Set(outcomes).size).toBe(1);
    expect(outcomes[0]).toContain('must return a single outcome or a Map from each delivery to its outcome, ' + said);
  });

  it("a failure if the batch's single outcome has outgoing messages", async () => {
    const [outcomes] = await outcomesOf(() => success(topic('receipts').message(1)));
    expect(outcomes[2]).toMatch(/^retry: .*add the message to one of them$/);
  });

  it('an error if reading the returned Map throws', async () => {
    const hostile = Object.assign(new Map(), {
      values() {
        throw new Error('no values');
      },
    });
    const [outcomes] = await outcomesOf(() => hostile);
    expect(outcomes).toEqual(['error: no values', 'error: no values', 'error: no values']);
  });
});

describe('a message waiting to be passed to a batch handler', () => {
  it('does not reach the handler after the shutdown deadline, and no timer remains', async () => {
    const bench = await new Bench().start({ takesMs: 100, maxWaitMs: 0 });
    void bench.join('a');
    await bench.clock.advanceBy(10);
    void bench.join('b');
    await bench.clock.advanceBy(10);
    void bench.runtime.drain({ deadlineMs: 0 });
    await bench.clock.advanceBy(10_000);

    expect(bench.batches).toEqual(['0: a']);
    expect(bench.clock.pendingTimers).toEqual([]);
  });

  it('is rejected without reaching the handler if it timed out in a plugin', async () => {
    const slow: Plugin = { name: 'slow', aroundHandler: (_, next) => bench.wait(15).then(next) };
    const bench: Bench = await new Bench().start({ maxMessages: 1 }, { timeoutMs: 10, plugins: [slow] });
    const outcome = bench.join('a');
    await bench.clock.advanceBy(100);

    expect(await outcome).toContain('timed out');
    expect(bench.batches).toEqual([]);
  });

  it('is not passed to the batch handler if a plugin ends its attempt before the call', async () => {
    const aroundHandler: Plugin['aroundHandler'] = ({ key }, next) =>
      key === 'a' ? Promise.race([next(), Promise.resolve(skip('cached'))]) : bench.wait(5).then(next);
    const bench: Bench = await new Bench().start({ maxWaitMs: 100 }, { plugins: [{ name: 'cache', aroundHandler }] });
    void bench.joinAll('a b');
    await bench.clock.advanceBy(200);

    expect(bench.batches).toEqual(['105: b']);
  });
});

it('when two messages of one running batch are abandoned, only one concurrency slot is freed for the next batch', async () => {
  const bench = await new Bench().start({ maxMessages: 2, takesMs: 1_000 }, { timeoutMs: 100, abandonAfterMs: 100 });
  void bench.joinAll('a b c d e f');
  await bench.clock.advanceBy(1_100);

  expect(bench.batches).toEqual(['0: a b', '200: c d', '1000: a']);
});

it('under random arrivals, each message joins exactly one batch, in order, and maxMessages, maxBytes and concurrency are not exceeded', async () => {
  const joins = fc.array(fc.record({ afterMs: fc.nat(30), bytes: fc.nat(12) }), { minLength: 1, maxLength: 40 });
  const limits = fc.record({
    maxMessages: fc.integer({ min: 1, max: 5 }),
    maxBytes: fc.integer({ min: 1, max: 20 }),
    maxWaitMs: fc.nat(40),
    concurrency: fc.integer({ min: 1, max: 3 }),
    takesMs: fc.nat(60),
  });
  await fc.assert(
    fc.property(joins, limits, async (members, options) => {
      const bench = await new Bench().start(options);
      const outcomes: Promise<string>[] = [];
      for (const [i, { afterMs, bytes }] of members.entries()) {
        await bench.clock.advanceBy(afterMs);
        outcomes.push(bench.join(String(i), bytes));
      }
      await bench.clock.advanceBy(10_000);
      const batches = bench.batches.map((batch) => batch.split(': ')[1]!.split(' ').map(Number));
      const bytesOf = (batch: readonly number[]): number => batch.reduce((sum, i) => sum + members[i]!.bytes, 0);

      expect(batches.flat()).toEqual(members.map((_, i) => i));
      expect(batches.filter((batch) => batch.length > options.maxMessages)).toEqual([]);
      expect(batches.filter((batch) => batch.length > 1 && bytesOf(batch) > options.maxBytes)).toEqual([]);
      expect(bench.most).toBeLessThanOrEqual(options.concurrency);
      expect(new Set(await Promise.all(outcomes))).toEqual(new Set(['success']));
    }),
    { seed: 7, numRuns: 50 },
  );
});
