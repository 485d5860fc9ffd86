// A redrive or a replay ends although a plugin always rejects an output, with an error that `onError` takes for an outage.
import {
  defineHandler,
  dependencyDown,
  minutes,
  on,
  poison,
  seconds,
  success,
  topic,
  type Outcome,
  type Plugin,
} from 'pulsework';
import { DeadLetters } from 'pulsework/operations';
import { describe, expect, it } from 'vitest';
import { messagesOf } from '../messages/messages-kit.js';
import { outcomeOfEach } from '../../support/outcome-of-each.js';

class BlobStoreError extends Error {}

const orders = topic<string>('orders');
const receipts = topic<string>('receipts');

/** The worker ends two orders with `outcome`. After the fix, the plugin rejects the receipt of the last one. */
async function start(isBatch: boolean, outcome: Outcome, hasOutageRule = false) {
  const state = { isFixed: false, rejectsUntilMs: Infinity };
  const blobs: Plugin = {
    name: 'blobs',
    aroundPublish(request, next) {
      const isRejected = request.topic.endsWith('receipts') && request.message.properties['order'] === 'huge';
      if (isRejected && kit.fleet.clock.now() < state.rejectsUntilMs) {
        throw new BlobStoreError('the store answered 413');
      }
      return next(request);
    },
  };
  const charge = ({ payload }: { payload: string }) =>
    state.isFixed ? success(receipts.message(payload, { properties: { order: payload } })) : outcome;
  const shared = {
    name: 'charge',
    subscription: 'billing',
    source: orders,
    redelivery: { maxDeliveries: 2 },
    outage: hasOutageRule ? [{ dependency: 'blobs', errors: [BlobStoreError] }] : [],
  };
  const handler = isBatch
    ? defineHandler({ ...shared, batch: { maxMessages: 4 }, handle: (deliveries) => outcomeOfEach(deliveries, charge) })
    : defineHandler({ ...shared, handle: charge });
  const onError = [on(BlobStoreError, () => dependencyDown('blobs'))];
  const kit = await messagesOf({ handlers: [handler], plugins: [blobs], onError });
  const { fleet } = kit;
  fleet.broker.createSubscription('orders', 'archive');
  for (const order of ['small', 'huge']) {
    await fleet.publish(orders, order);
    await fleet.advanceBy(seconds(5));
  }
  state.isFixed = true;
  return {
    ...kit,
    state,
    redrive: () => fleet.operate((config, transport) => new DeadLetters({ ...config, transport }).redrive({})),
    published: () => [...new Set(fleet.published(receipts).map(({ payload }) => payload))],
  };
}

describe.each([false, true])('batch: %s', (isBatch) => {
  it('a redrive reports the letter whose output is rejected', async () => {
    const { redrive, published } = await start(isBatch, poison('bug'));

    expect(await redrive()).toMatchObject({ completed: 1, failed: 1 });
    expect(published()).toEqual(['small']);
  });

  it('a replay reports the message whose output is rejected', async () => {
    const { replay, published } = await start(isBatch, success());

    expect(await replay({ handler: 'charge' })).toMatchObject({ completed: 1, failed: 1 });
    expect(published()).toEqual(['small']);
  });

  it('a redrive waits for the dependency under an outage rule', async () => {
    const { fleet, state, redrive, published } = await start(isBatch, poison('bug'), true);
    state.rejectsUntilMs = fleet.clock.now() + minutes(5);

    expect(await redrive()).toMatchObject({ completed: 2, failed: 0 });
    expect(published()).toEqual(['small', 'huge']);
  });
});
