// A handler that blocks the event loop delays acknowledgements by every turn that they need to reach the socket.
import { expect, it, vi } from 'vitest';
import { FakeClock } from '../../../../../../src/testing.js';
import { PendingAcks } from '../../../../../../src/pulsar/client/consumer/acks/pending-acks.js';
import { start } from '../../wire-consumer-kit.js';

it('an acknowledgement is written at the end of the current event loop turn', async () => {
  const { subscription, next, clock, settled, all } = await start();
  const { id } = await next(7);
  await settled();
  const callbacks: (() => void)[] = [];
  const nextTurn = vi.spyOn(clock, 'nextTurn').mockImplementation((run) => void callbacks.push(run));

  const receipt = subscription.acknowledge([id]);
  for (const run of callbacks.splice(0)) run();
  nextTurn.mockRestore();

  expect(callbacks).toEqual([]);
  await receipt;
  expect(all('ACK')).toMatchObject([{ messageId: [{ entryId: 7 }] }]);
});

it('the estimated ack round-trip time rises to about 200 ms when the broker slows from 1 ms to 200 ms', async () => {
  const clock = new FakeClock();
  let delayMs = 1;
  const ignore = (): void => undefined;
  const acks = new PendingAcks(clock, ignore, () => clock.advanceBy(delayMs), ignore);
  await acks.addCumulative({ ledgerId: 1, entryId: 0 });
  delayMs = 200;
  for (let entryId = 1; entryId <= 40; entryId++) await acks.addCumulative({ ledgerId: 1, entryId });
  expect(acks.roundTripMs).toBeCloseTo(200, -1);
});
