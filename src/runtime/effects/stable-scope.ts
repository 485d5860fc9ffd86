// Stores the idempotency keys of a minified class under a scope that does not contain the class name. A record that
// exists under the default scope is still honoured. None is added there, because the next build may give the same
// name to another class.
import type { EffectStore } from '../../ports/effect-store.js';
import type { IdempotencyStore } from '../../ports/idempotency-store.js';
import { databaseOf, STORE_DATABASE } from '../../ports/store-database.js';

function scopedKey(scope: string, key: string): string {
  return scope + key.slice(key.indexOf('\t'));
}

export function stableIdempotencyStore(store: IdempotencyStore, scope: string): IdempotencyStore {
  return {
    name: store.name,
    ...{ [STORE_DATABASE]: databaseOf(store) },
    async claim(key, owner, times) {
      const existing = await store.claim(key, owner, times);
      if (existing.kind !== 'claimed') return existing;
      await store.release(key, owner);
      return store.claim(scopedKey(scope, key), owner, times);
    },
    renew: (key, ...rest) => store.renew(scopedKey(scope, key), ...rest),
    record: (key, ...rest) => store.record(scopedKey(scope, key), ...rest),
    release: (key, owner) => store.release(scopedKey(scope, key), owner),
  };
}

export function stableEffectStore<Tx extends object>(store: EffectStore<Tx>, scope: string): EffectStore<Tx> {
  return {
    name: store.name,
    ...{ [STORE_DATABASE]: databaseOf(store) },
    open: (...args) => store.open(...args),
    async begin(key, times) {
      const existing = await store.begin(key, times);
      if (existing.kind === 'recorded' || existing.kind === 'busy') return existing;
      await existing.transaction.rollback();
      return store.begin(scopedKey(scope, key), times);
    },
  };
}
