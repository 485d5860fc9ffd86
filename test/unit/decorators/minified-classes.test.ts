// Idempotency keys across releases that rename a handler class.
import Database from 'libsql';
import {
  days,
  defineHandler,
  effects,
  idempotent,
  memoryIdempotencyStore,
  success,
  type Delivery,
  type Outcome,
  type RuntimeOptions,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { sqliteEffects } from 'pulsework/sqlite';
import { testRuntime } from 'pulsework/testing';
import { describe, expect, it, onTestFinished } from 'vitest';

describe.each(['idempotent', 'effects'])('a handler class that deduplicates messages with the %s option', (kind) => {
  /** Each release handles the same order, and returns how often its handler ran. */
  function releases() {
    const database = new Database(':memory:');
    onTestFinished(() => void database.close());
    const keys = { key: () => 'A-1', ttlMs: days(1) };
    const options =
      kind === 'effects'
        ? { effects: effects({ ...keys, store: sqliteEffects({ database }) }) }
        : { idempotent: idempotent({ ...keys, store: memoryIdempotencyStore() }) };
    let runs = 0;
    const handle = (delivery: Delivery): Outcome => {
      options.effects?.transaction(delivery);
      runs += 1;
      return success();
    };
    const run = async (handlers: RuntimeOptions['handlers'], source: string): Promise<number> => {
      runs = 0;
      await using kit = await testRuntime(handlers);
      await kit.publish(source, {});
      await kit.clock.advanceUntil(() => kit.outcomes().length > 0, { stepMs: 1 });
      expect(kit.outcomes()).toMatchObject([{ outcome: 'success' }]);
      return runs;
    };
    return {
      withFunction: (name: string) =>
        run([defineHandler({ name, source: 'orders', subscription: 'billing', handle, ...options })], 'orders'),
      withClass: (className: string, { source = 'orders', name }: { source?: string; name?: string } = {}) => {
        @Handler({ subscription: 'billing', name })
        class Renamed {
          @Subscribe(source, options)
          charge(delivery: Delivery): Outcome {
            return handle(delivery);
          }
        }
        return run([Object.defineProperty(Renamed, 'name', { value: className })], source);
      },
    };
  }

  it('does not run for a duplicate message after a new build changes the minified class name', async () => {
    const { withClass } = releases();
    expect([await withClass('e'), await withClass('Xte')]).toEqual([1, 0]);
  });

  it.each(['e', 'Billing'])(
    'does not run for a duplicate of a message that an earlier release handled under the name %s.charge',
    async (name) => {
      const { withClass, withFunction } = releases();
      expect([await withFunction(`${name}.charge`), await withClass(name)]).toEqual([1, 0]);
    },
  );

  it('does not share deduplication records with a class of the same minified name on another topic', async () => {
    const { withClass } = releases();
    expect([await withClass('e'), await withClass('e', { source: 'refunds' })]).toEqual([1, 1]);
  });

  it('does not run for a duplicate of a message handled before minification, if the name option gives the old class name', async () => {
    const { withClass } = releases();
    expect([await withClass('Billing'), await withClass('e', { name: 'Billing' })]).toEqual([1, 0]);
  });
});
