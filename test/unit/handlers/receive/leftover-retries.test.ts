// When a handler joins and leaves the retry topic of another release.
import { describe, expect, it, onTestFinished } from 'vitest';
import { TransportError, defineHandler, hours, seconds, success } from '../../../../src/index.js';
import { planApplication } from '../../../../src/tools/operations/application-plan.js';
import { encodeRetryIndexRecord } from '../../../../src/handlers/plan/former-retry-topics.js';
import { LeftoverRetries } from '../../../../src/handlers/receive/leftover-retries.js';
import { FakeClock } from '../../../../src/testing.js';

const SOURCE = 'persistent://public/default/in';
const OLD = `${SOURCE}-s-RETRY`;
const CUSTOM = 'persistent://public/default/custom';

interface World {
  /** The answer for a retry topic, at a second. */
  backlog: (second: number, topic: string) => number;
  /** The figure of the joined subscription, if its client reports one. */
  ownBacklog: (() => number) | undefined;
  /** The sources for which the retry index names `CUSTOM`. */
  recordedSources?: readonly string[];
  receivedCount: number;
  holdsMessages: boolean;
}

function start(settings: Partial<World>) {
  const world: World = { backlog: () => 0, ownBacklog: () => 0, receivedCount: 0, holdsMessages: false, ...settings };
  const clock = new FakeClock(0);
  const second = (): number => clock.now() / 1_000;
  const events: string[] = [];
  const askedAt: number[] = [];
  const transport = {
    async backlogOf(topic: string): Promise<number> {
      if (topic === OLD) askedAt.push(second());
      return topic === OLD || topic === CUSTOM ? world.backlog(second(), topic) : Number(!!world.recordedSources);
    },
    subscribe: async () => ({
      backlog: world.ownBacklog,
      receive: async () => ({
        payload: Buffer.from(encodeRetryIndexRecord({ topic: CUSTOM, sources: world.recordedSources ?? [] })),
      }),
      close: async () => undefined,
    }),
  };
  const logger = { info: () => undefined, warn: () => undefined };
  const stalls = {
    stalled() {
      events.push(`stalled at ${second()}`);
      return () => undefined;
    },
  };
  const handler = defineHandler({ name: 'h', source: SOURCE, subscription: 's', handle: () => success() });
  const plan = planApplication({ handlers: [handler] }).plans[0]!;
  const leftovers = new LeftoverRetries(
    plan,
    { transport, clock, logger, namespace: 'public/default' } as never,
    stalls,
    {
      join: () => void events.push(`joined at ${second()}`),
      leave: async () => void events.push(`left at ${second()}`),
      receivedCount: () => world.receivedCount,
      holdsMessagesOf: () => world.holdsMessages,
    },
  );
  onTestFinished(() => leftovers.close());
  leftovers.start();
  return { world, clock, events, askedAt, leftovers };
}

const oneRetryAtStart = (second: number): number => (second === 0 ? 1 : 0);

describe('the checks for leftover retries', () => {
  it('become rarer while there are none', async () => {
    const { clock, askedAt, events } = start({});
    await clock.advanceBy(seconds(500));

    expect([askedAt, events]).toEqual([[0, 30, 90, 210, 450], []]);
  });

  it('return to their shortest interval from a join until one check after the topic is left', async () => {
    const { clock, askedAt, events } = start({ backlog: (second) => (second === 90 ? 1 : 0) });
    await clock.advanceBy(seconds(300));

    expect(events).toEqual(['joined at 90', 'left at 120']);
    expect(askedAt).toEqual([0, 30, 90, 120, 150, 210]);
  });

  it.each([
    ['continue after a lost connection', new TransportError('CONNECTION_LOST', 'lost', { retriable: true }), 3],
    ['continue after an error of a custom transport', Object.assign(new Error('no'), { code: 'NOT_ALLOWED' }), 3],
    ['end if the role may not ask', new TransportError('NOT_ALLOWED', 'no', { retriable: false }), 1],
  ])('%s', async (_, error, count) => {
    const { clock, askedAt } = start({
      backlog: () => {
        throw error;
      },
    });
    await clock.advanceBy(seconds(100));

    expect(askedAt).toHaveLength(count);
  });

  it.each([
    ['join a custom topic that served only this handler', [SOURCE], 'joined at 0'],
    ['report one stall for a custom topic that also served another source', [SOURCE, `${SOURCE}2`], 'stalled at 0'],
  ])('%s', async (_, recordedSources, event) => {
    const { clock, events } = start({ recordedSources, backlog: (__, topic) => (topic === CUSTOM ? 1 : 0) });
    await clock.advanceBy(seconds(100));

    expect(events).toEqual([event]);
  });
});

describe('a joined retry topic', () => {
  it.each<[string, Partial<World>]>([
    ['the handler holds one of its messages', { holdsMessages: true }],
    ['its subscription reports a backlog', { ownBacklog: () => 1 }],
  ])('is kept without asking the broker while %s', async (_, settings) => {
    const { clock, askedAt, events } = start({ backlog: oneRetryAtStart, ...settings });
    await clock.advanceBy(seconds(100));

    expect([askedAt, events]).toEqual([[0], ['joined at 0']]);
  });

  it.each([
    ['a retry arrives', ['joined at 0', 'left at 60']],
    ['the handler closes', ['joined at 0']],
  ])('is not left if %s while the broker confirms that it is empty', async (change, expected) => {
    const { clock, events, world, leftovers } = start({ backlog: oneRetryAtStart });
    await clock.advanceBy(1);
    world.backlog = (second) => {
      if (change === 'the handler closes') leftovers.close();
      else if (second === 30) world.receivedCount++;
      return 0;
    };
    await clock.advanceBy(seconds(100));

    expect(events).toEqual(expected);
  });

  it('is kept for an hour after the handler last held a retry, if the client reports no backlog', async () => {
    const { clock, events, world } = start({ backlog: oneRetryAtStart, ownBacklog: undefined, holdsMessages: true });
    await clock.advanceBy(seconds(60));
    world.holdsMessages = false;
    await clock.advanceBy(hours(1.1));

    expect(events).toEqual(['joined at 0', 'left at 3660']);
  });
});
