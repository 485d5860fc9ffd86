// What the outbox relay claims and logs when its store or its runtime has closed.
import { PulseworkError, topic } from 'pulsework';
import { expect, it, vi } from 'vitest';
import { worldWithOutbox } from '../../support/fixtures/outbox-world.js';

async function relayWithSlowSummary() {
  const { world, outbox, add, numbers } = worldWithOutbox();
  const summary: { finish?: (error?: Error) => void } = {};
  const lead = outbox.store.lead.bind(outbox.store);
  vi.spyOn(outbox.store, 'lead').mockImplementationOnce(async () => {
    const leader = (await lead())!;
    const read = leader.summary.bind(leader);
    vi.spyOn(leader, 'summary').mockImplementationOnce(async () => {
      await new Promise<void>((resolve, reject) => (summary.finish = (error) => (error ? reject(error) : resolve())));
      return read();
    });
    return leader;
  });
  add(topic('receipts').message(1));
  const runtime = await world.start({ handlers: [], outbox });
  await world.clock.advanceBy(10);
  const failures = () => world.log.filter(({ message }) => message === 'outbox relay failed; retrying');
  return { world, outbox, numbers, runtime, finishSummary: summary.finish!, failures };
}

it('the relay logs no error if a store call outlasts the shutdown, and the next leader publishes', async () => {
  const { world, outbox, numbers, runtime, finishSummary, failures } = await relayWithSlowSummary();
  const drained = runtime.drain({ deadlineMs: 500 });
  await world.clock.advanceBy(2_000);
  await drained;
  finishSummary();
  await world.clock.advanceBy(10);

  expect(failures()).toEqual([]);
  await world.start({ handlers: [], outbox });
  await world.clock.advanceBy(2_000);
  expect(await numbers()).toEqual([1]);
});

it('the relay logs an error if its store closes without a shutdown', async () => {
  const { world, finishSummary, failures } = await relayWithSlowSummary();
  finishSummary(new PulseworkError('ALREADY_CLOSED', 'the store is closed'));
  await world.clock.advanceBy(10);

  expect(failures()).toHaveLength(1);
});

it('the relay logs any other store error during a shutdown', async () => {
  const { world, runtime, finishSummary, failures } = await relayWithSlowSummary();
  const drained = runtime.drain();
  await world.clock.advanceBy(10);
  finishSummary(new PulseworkError('STORE_FULL', 'the disk is full'));
  await world.clock.advanceBy(2_000);
  await drained;

  expect(failures()).toHaveLength(1);
});

it.each([
  { name: 'polls claims once more', isPolling: true, published: [1] },
  { name: 'relies on notifications claims nothing more', isPolling: false, published: [] },
])('at a shutdown, a leader that $name', async ({ isPolling, published }) => {
  const { world, outbox, add, numbers } = worldWithOutbox();
  const lead = outbox.store.lead.bind(outbox.store);
  vi.spyOn(outbox.store, 'lead').mockImplementationOnce(async () =>
    Object.assign((await lead())!, { isPolling, onNews: () => undefined }),
  );
  const runtime = await world.start({ handlers: [], outbox });
  await world.clock.advanceBy(10);
  add(topic('receipts').message(1));

  await Promise.all([runtime.drain(), world.clock.advanceBy(10)]);

  expect(await numbers()).toEqual(published);
});
