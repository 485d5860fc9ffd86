// A handler may return a promise chain.
import { defineHandler, retry, success } from 'pulsework';
import { orders, zodOrder } from './topics.js';
import { outcomeOfEach } from '../support/outcome-of-each.js';

declare function charge(cents?: number): Promise<boolean>;
const named = { name: 'billing', subscription: 'billing' };

defineHandler({ ...named, source: orders, handle: () => charge().then(() => success()) });
defineHandler({ ...named, source: 'orders', handle: () => charge().then((ok) => (ok ? success() : retry('no'))) });
defineHandler({ ...named, source: 'orders', payload: zodOrder, handle: () => charge().then(() => success()) });
defineHandler({ ...named, source: orders, handle: ({ payload }) => charge(payload.cents).then(() => success()) });
defineHandler({ ...named, source: orders, handle: () => new Promise((resolve) => resolve(success())) });
defineHandler({ ...named, source: orders, batch: {}, handle: () => charge().then(() => success()) });
defineHandler({ ...named, source: orders, batch: {}, handle: () => new Promise((resolve) => resolve(success())) });
defineHandler({
  ...named,
  source: orders,
  batch: {},
  handle: (all) => charge().then(() => outcomeOfEach(all, () => success())),
});
// @ts-expect-error No handler may return an array.
defineHandler({ ...named, source: orders, handle: ({ payload }) => charge(payload.cents).then(() => [success()]) });
