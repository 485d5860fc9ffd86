// The pace at which an idle consumer checks on the broker's dispatcher.
import { describe, expect, it } from 'vitest';
import { FakeClock } from '../../../../../../../src/testing.js';
import type { WireContext } from '../../../../../../../src/pulsar/client/cluster/wire-context.js';
import { DispatchNudger } from '../../../../../../../src/pulsar/client/consumer/dispatch/dispatch-nudger.js';
import { DispatchWatchdog } from '../../../../../../../src/pulsar/client/consumer/dispatch/dispatch-watchdog.js';
import { markDeleteIfBacklogged } from '../../../../../../../src/pulsar/client/consumer/dispatch/last-message.js';

const LAST = { topic: 't', ledgerId: 1, entryId: 1_000, partition: -1, batchIndex: -1, batchSize: 0 };

describe('an Exclusive or Failover consumer that receives nothing', () => {
  /** @param acknowledgedAt returns the last acknowledged entry at a second. */
  async function watch(isStandby: boolean, acknowledgedAt: (second: number, watchdog: DispatchWatchdog) => number) {
    const clock = new FakeClock(0);
    const seen = { askedAt: [] as number[], rewoundAt: [] as number[] };
    const context = { options: { clock }, reports: { stalled: () => () => undefined } };
    const watchdog: DispatchWatchdog = new DispatchWatchdog(context as unknown as WireContext, {
      topic: 't',
      subscription: 's',
      isReadyForMessages: () => true,
      isStandby: () => isStandby,
      fetchLastMessageId: async () => {
        seen.askedAt.push(clock.now() / 1_000);
        return {
          last: LAST,
          markDeletePosition: { ledgerId: 1, entryId: acknowledgedAt(clock.now() / 1_000, watchdog) },
        };
      },
      redeliverAll: () => void seen.rewoundAt.push(clock.now() / 1_000),
    });
    watchdog.start();
    await clock.advanceBy(160_000);
    return seen;
  }

  it('slows down to one request a minute while it has no backlog', async () => {
    expect(await watch(false, () => LAST.entryId)).toEqual({ askedAt: [3, 9, 21, 45, 93, 153], rewoundAt: [] });
  });

  it('slows down to two requests a minute as a standby beside a working consumer', async () => {
    expect(await watch(true, (second) => second)).toEqual({ askedAt: [3, 9, 21, 45, 75, 105, 135], rewoundAt: [] });
  });

  it('requests redelivery quickly at first, and every 30 seconds if that has no effect', async () => {
    expect((await watch(false, () => 0)).rewoundAt).toEqual([6, 9, 12, 15, 21, 33, 57, 87, 117, 147]);
  });

  it('confirms a new backlog at once as an idle standby', async () => {
    expect((await watch(true, (second) => (second < 100 ? LAST.entryId : 0))).rewoundAt).toEqual([156]);
  });

  it('requests no redelivery if a message arrives during its check', async () => {
    const seen = await watch(false, (second, watchdog) => (second === 6 && watchdog.stop(), 0));

    expect(seen).toEqual({ askedAt: [3, 6], rewoundAt: [] });
  });

  it.each([
    ['the topic is empty', { last: undefined, markDeletePosition: LAST }],
    ['the broker omits the acknowledged position', { last: LAST, markDeletePosition: undefined }],
  ])('sees no backlog if %s', (_, response) => {
    expect(markDeleteIfBacklogged(response)).toBeUndefined();
  });
});

describe('the extra permits of an idle Key_Shared consumer', () => {
  it('follow each other quickly until they can have passed the backlog five times', () => {
    const nudger = new DispatchNudger();

    const scanning = (['active', 'unchanged', 'unchanged', 'unchanged', 'unchanged', 'active'] as const).map(
      (trend) => {
        nudger.permitsToGrant(10, 10, 10, trend);
        return nudger.isScanning;
      },
    );

    expect(scanning).toEqual([true, true, true, true, false, true]);
  });

  it('are granted at every third check while the backlog is dormant', () => {
    const nudger = new DispatchNudger();

    expect(Array.from({ length: 6 }, () => nudger.permitsToGrant(10, 10, 10, 'dormant'))).toEqual([0, 0, 1, 0, 0, 1]);
  });
});
