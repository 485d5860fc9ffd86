// The idle sweep and the send timeout of shared producers, while a producer is still opening.
import { expect, it, vi } from 'vitest';
import { embedded } from '../../../../src/embedded.js';
import { minutes, seconds } from '../../../../src/index.js';
import { TimedCalls } from '../../../../src/handlers/base/timed-calls.js';
import { ProducerCache } from '../../../../src/handlers/publish/producer-cache.js';
import { FakeClock } from '../../../../src/testing.js';
import { closedAfterTest } from '../../../support/closed-after-test.js';
import { transportWith } from '../../../support/fakes/transport-with.js';

function createCache({ isAutoCreationOff = false, hasClock = true } = {}) {
  const clock = new FakeClock();
  const opening = Promise.withResolvers<void>();
  const events: string[] = [];
  const inner = closedAfterTest(embedded({ clock: new FakeClock() }));
  const publisher = async (topic: string) => {
    await opening.promise;
    const opened = await inner.publisher(topic);
    vi.spyOn(opened, 'close').mockImplementation(async () => void events.push('closed'));
    return opened;
  };
  const transport = transportWith(inner, {
    publisher,
    isAutoCreationOff: async () => (events.push('asked'), isAutoCreationOff),
  });
  // Its clock stands still, so no call times out.
  const calls = new TimedCalls(new FakeClock(), seconds(1), { stalled: () => () => undefined });
  const cache = new ProducerCache(transport, calls, hasClock ? clock : undefined);
  const send = (sendTimeoutMs?: number) =>
    cache.withProducer(
      { topic: 'out', producerOptions: { sendTimeoutMs }, schema: undefined, initialSubscription: undefined },
      async () => 'sent',
      String,
    );
  return { clock, opening, events, send };
}

it('a producer that takes long to open is closed only after it has opened and become idle', async () => {
  const { clock, opening, events, send } = createCache();
  const sending = send();
  await clock.advanceBy(minutes(25));
  expect(events).toEqual([]);

  opening.resolve();
  await clock.advanceBy(minutes(30));

  expect([await sending, events, clock.pendingTimers]).toEqual(['sent', ['asked', 'closed'], []]);
});

it('a producer that keeps its topic alive needs no further sweep', async () => {
  const { clock, opening, events, send } = createCache({ isAutoCreationOff: true });
  opening.resolve();
  await send();
  await clock.advanceBy(minutes(21));

  expect([events, clock.pendingTimers]).toEqual([['asked'], []]);
});

it('a cache without a clock waits for its producer whatever the send timeout', async () => {
  const { opening, send } = createCache({ hasClock: false });
  const sending = send(seconds(1));
  opening.resolve();

  expect(await sending).toBe('sent');
});
