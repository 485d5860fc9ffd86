import { expect, it } from 'vitest';
import { receiveMany, section, startSubscription } from '../../../../../support/fakes/scripted-consumer.js';

it.each([
  { isActive: true, requests: 1 },
  { isActive: false, requests: 0 },
])(
  'a Failover consumer sends $requests redelivery requests if isActive is $isActive',
  async ({ isActive, requests }) => {
    const { subscription, consumerId, deliver, say, all, settled } = await startSubscription({ type: 'failover' });
    const states: string[] = [];
    subscription.onState(({ state }) => states.push(state));
    deliver(0, section('a'));
    const ids = (await receiveMany(subscription, 1)).map(({ id }) => id);
    say('ACTIVE_CONSUMER_CHANGE', { consumerId, isActive });
    await expect.poll(() => states.at(-1)).toBe(isActive ? 'active' : 'standby');

    await subscription.redeliver(ids);
    await settled();

    expect(all('REDELIVER_UNACKNOWLEDGED_MESSAGES')).toHaveLength(requests);
  },
);
