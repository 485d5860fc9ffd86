// Lets the test kit give each simulated process its own connection to the stores that a config shares.
import type { StartPlan } from './start-checks.js';

export type ConnectStore = <S extends { readonly name: string }>(store: S) => S;

export function withConnectedStores(start: StartPlan, connect: ConnectStore | undefined): StartPlan {
  if (connect === undefined) return start;
  const plans = start.plans.map((plan) => ({
    ...plan,
    effects: plan.effects?.withStore(connect),
    idempotent: plan.idempotent?.withStore(connect),
  }));
  return { ...start, plans };
}
