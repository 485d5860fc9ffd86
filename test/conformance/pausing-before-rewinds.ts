// For the official client only. Pulsar 4.0.7 can stall a Failover or Exclusive subscription if a rewind overlaps its next
// read. `wire()` recovers from that, but the addon offers no call that could detect it.
import { setTimeout as sleep } from 'node:timers/promises';
import type { Transport } from '../../src/index.js';

const READ_MS = 300;

export function pausingBeforeRewinds(transport: Transport): Transport {
  const subscribe = transport.subscribe.bind(transport);
  const paused =
    <A extends unknown[], R>(call: (...args: A) => Promise<R>) =>
    (...args: A): Promise<R> =>
      sleep(READ_MS).then(() => call(...args));
  transport.subscribe = async (spec) => {
    if (spec.type !== 'failover' && spec.type !== 'exclusive') return subscribe(spec);
    const subscription = await (spec.type === 'failover' ? paused(subscribe) : subscribe)(spec);
    subscription.redeliver = paused(subscription.redeliver.bind(subscription));
    subscription.seek = paused(subscription.seek.bind(subscription));
    subscription.close = paused(subscription.close.bind(subscription));
    return subscription;
  };
  return transport;
}
