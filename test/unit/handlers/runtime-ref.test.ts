// Publishing through a reference that is set later.
import { RuntimeRef, topic } from 'pulsework';
import { FakeClock, testRuntime } from 'pulsework/testing';
import { expect, it } from 'vitest';

const orders = topic<string>('orders');

it('messages published through a RuntimeRef before set() are sent once the runtime is set, and no timer remains', async () => {
  const clock = new FakeClock();
  const ref = new RuntimeRef({ clock });
  const early = ref.publisher(orders).publish('early');
  await using kit = await testRuntime([]);

  ref.set(kit.runtime);
  await Promise.all([early, ref.publisher(orders).publish('late'), kit.settled()]);

  expect(kit.published(orders).map(({ payload }) => payload)).toEqual(['early', 'late']);
  expect(clock.pendingTimers).toEqual([]);
});

it('a RuntimeRef fails instead of hanging when the runtime is never set', async () => {
  const clock = new FakeClock();
  const result = new RuntimeRef({ clock }).get().catch(String);

  await clock.advanceBy(30_000);

  expect(await result).toContain('RuntimeRef was not set within 30000 ms');
});
