// Lists the databases behind the stores of an application.
import { databaseOf, type StoreDatabase } from '../../ports/store-database.js';
import type { HandlerPlan } from '../../handlers/plan/handler-plan.js';
import type { PulseworkConfig } from './config.js';

export interface DatabaseUse {
  readonly database: StoreDatabase;
  readonly feature: 'attemptStore' | 'outbox' | 'workflows' | 'idempotent' | 'effects';
  /** The handler that uses `idempotent` or `effects`. */
  readonly handlerPlan?: HandlerPlan | undefined;
}

export interface StoreUse extends Omit<DatabaseUse, 'database'> {
  readonly store: { readonly name?: string };
}

export function listDatabaseUses(config: PulseworkConfig, plans: readonly HandlerPlan[]): readonly DatabaseUse[] {
  return listStoreUses(config, plans).flatMap(({ store, ...use }) => {
    const database = databaseOf(store);
    return database === undefined ? [] : { database, ...use };
  });
}

/** Includes the stores that have no database server. */
export function listStoreUses(config: PulseworkConfig, plans: readonly HandlerPlan[]): readonly StoreUse[] {
  const useOf = (feature: StoreUse['feature'], store: StoreUse['store'] | undefined, plan?: HandlerPlan): StoreUse[] =>
    store === undefined ? [] : [{ store, feature, handlerPlan: plan }];
  return [
    ...useOf('attemptStore', config.attemptStore),
    ...useOf('outbox', config.outbox?.store),
    ...useOf('workflows', config.workflows?.store),
    ...plans.flatMap((plan) => useOf('idempotent', plan.idempotent?.store, plan)),
    ...plans.flatMap((plan) => useOf('effects', plan.effects?.store, plan)),
  ];
}

/** Stores with the same pool and name share their tables. */
export function distinctDatabases(uses: readonly DatabaseUse[]): readonly StoreDatabase[] {
  const all = uses.map(({ database }) => database);
  return all.filter((one, at) => at === all.findIndex(({ pool, name }) => pool === one.pool && name === one.name));
}
