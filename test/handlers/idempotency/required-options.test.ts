// `key` and `scope` are required, and the errors name the values that keep the records of release 2.0.0.
import {
  days,
  defineHandler,
  effects,
  idempotent,
  memoryIdempotencyStore,
  success,
  type RuntimeOptions,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { memoryOutbox, testRuntime } from 'pulsework/testing';
import { describe, expect, it } from 'vitest';

const ttlMs = days(1);

it('effects without a key names the key that keeps its records', () => {
  const options = { scope: 'charges', store: memoryOutbox().effects(), ttlMs };

  expect(() => effects(options as never)).toThrow(/"key".*key: brokerMessageKey/);
});

describe.each(['idempotent', 'effects'])('%s without a scope', (kind) => {
  const keys = { key: () => 'A-1', ttlMs };
  const options =
    kind === 'effects'
      ? { effects: effects({ ...keys, store: memoryOutbox().effects() } as never) }
      : { idempotent: idempotent({ ...keys, store: memoryIdempotencyStore() } as never) };
  const plain = { name: 'charge', source: 'orders', subscription: 'billing', handle: () => success(), ...options };

  function classNamed(className: string, { name, when }: { name?: string; when?: { type: string } } = {}) {
    @Handler({ subscription: 'billing', name })
    class Renamed {
      @Subscribe('orders', { ...options, when })
      charge() {
        return success();
      }
    }
    return Object.defineProperty(Renamed, 'name', { value: className });
  }

  const when = { type: 'paid' };
  it.each<[string, RuntimeOptions['handlers'][number], string]>([
    ['a function', defineHandler(plain), `'billing/charge'`],
    ['a route', defineHandler({ ...plain, when }), `{ perEventType: 'billing/charge' }`],
    ['a class', classNamed('Billing'), `'billing/Billing.charge'`],
    ['a class with routes', classNamed('Billing', { when }), `{ perEventType: 'billing/Billing@orders' }`],
    ['a minified class', classNamed('e'), `'billing/charge@orders'`],
    ['a minified class with routes', classNamed('e', { when }), `{ perEventType: 'billing/*@orders' }`],
    ['a short class with a name', classNamed('Api', { name: 'Api' }), `'billing/Api.charge'`],
  ])('stops the start of %s, and prints its former scope', async (_, handler, scope) => {
    await expect(testRuntime([handler])).rejects.toThrow(`keep its records with scope: ${scope}`);
  });
});
