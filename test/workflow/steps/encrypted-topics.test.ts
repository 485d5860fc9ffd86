// A step's message to a topic with `encryptWith` is published without `workflowCodec` too. A refusal would come after the
// step's work, and the end of a grace period would then drop the message.
import { minutes, success, topic } from 'pulsework';
import { expect, it } from 'vitest';
import { Shop, startOrder, workflow } from '../sagas/saga-kit.js';

const releases = topic<string>('releases', { producer: { encryptWith: ['billing'] } });

it('a cleanup step publishes its message to an encrypted topic within the grace period', async () => {
  const shop = new Shop();
  const order = workflow(
    'order',
    async (flow) => {
      const release = () => flow.step('release', () => success(releases.message('seat 4')));
      await shop.book(flow, 'charge');
      try {
        await flow.signal('confirmed');
      } finally {
        await flow.scope('cleanup', release, { onCancel: 'finish' });
      }
    },
    { timeoutMs: minutes(10), graceMs: minutes(1) },
  );
  const { fleet, statusAfter } = await startOrder(order);

  expect(await statusAfter(minutes(30))).toBe('cancelled');
  expect(fleet.published(releases).map(({ payload }) => payload)).toEqual(['seat 4']);
});
