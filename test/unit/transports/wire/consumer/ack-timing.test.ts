// A handler that blocks the event loop delays acknowledgements by every turn that they need to reach the socket.
import { expect, it, vi } from 'vitest';
import { start } from './wire-consumer-kit.js';

it('writes an acknowledgement at the end of the turn in which it was made', async () => {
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
