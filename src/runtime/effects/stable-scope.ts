// Stores the idempotency keys of a minified class under a scope that does not contain the class name. A record that
// exists under the default scope is still honoured. None is added there, because the next build may give the same
// name to another class.
import type { EffectStore } from '../../ports/effect-store.js';
import type { IdempotencyStore } from '../../ports/idempotency-store.js';
import { databaseOf, STORE_DATABASE_KEY } from '../../ports/store-database.js';
import type { KeyLookup } from './idempotency-key.js';

function replaceKeyScope(scope: string, key: string): string {
  return scope + key.slice(key.indexOf('\t'));
}

function rescopeLookup(store: KeyLookup, scope: string): Pick<KeyLookup, 'findRecorded'> {
  const find = store.findRecorded?.bind(store);
  if (find === undefined) return {};
  return {
    async findRecorded(keys, times) {
      const found = new Set(await find([...keys, ...keys.map((key) => replaceKeyScope(scope, key))], times));
      return keys.filter((key) => found.has(key) || found.has(replaceKeyScope(scope, key)));
    },
  };
}

function rescopeRewrite(store: Pick<IdempotencyStore, 'rewriteOutcomes'>, scope: string): typeof store {
  const rewriteOutcomes = store.rewriteOutcomes?.bind(store);
  if (rewriteOutcomes === undefined) return {};
  const rescope = (keys: readonly string[]): string[] => keys.map((key) => replaceKeyScope(scope, key));
  return {
    async rewriteOutcomes(match, rewrite) {
      const [defaultScope = ''] = match.keys[0]?.split('\t') ?? [];
      await rewriteOutcomes(match, rewrite);
      await rewriteOutcomes({ keys: rescope(match.keys), prefixes: rescope(match.prefixes) }, (outcome, key) =>
        rewrite(outcome, replaceKeyScope(defaultScope, key)),
      );
    },
  };
}

export function rescopeIdempotencyStore(store: IdempotencyStore, scope: string): IdempotencyStore {
  return {
    name: store.name,
    ...{ [STORE_DATABASE_KEY]: databaseOf(store) },
    ...(store.purgeExpired !== undefined && { purgeExpired: store.purgeExpired.bind(store) }),
    ...rescopeLookup(store, scope),
    ...rescopeRewrite(store, scope),
    async claim(key, owner, times) {
      const existing = await store.claim(key, owner, times);
      if (existing.kind !== 'claimed') return existing;
      await store.release(key, owner);
      return store.claim(replaceKeyScope(scope, key), owner, times);
    },
    renew: (key, ...rest) => store.renew(replaceKeyScope(scope, key), ...rest),
    record: (key, ...rest) => store.record(replaceKeyScope(scope, key), ...rest),
    release: (key, owner) => store.release(replaceKeyScope(scope, key), owner),
  };
}

export function rescopeEffectStore<Tx extends object>(store: EffectStore<Tx>, scope: string): EffectStore<Tx> {
  return {
    name: store.name,
    ...{ [STORE_DATABASE_KEY]: databaseOf(store) },
    ...(store.purgeExpired !== undefined && { purgeExpired: store.purgeExpired.bind(store) }),
    ...rescopeLookup(store, scope),
    ...rescopeRewrite(store, scope),
    open: (...args) => store.open(...args),
    async begin(key, times) {
      const existing = await store.begin(key, times);
      if (existing.kind === 'recorded' || existing.kind === 'busy') return existing;
      await existing.transaction.rollback();
      return store.begin(replaceKeyScope(scope, key), times);
    },
  };
}
