// Keeps a test of a whole config away from the application's real data.
import type { OptionChecker } from '../../core/base/options.js';
import { declaredStoreOptions, type PulseworkConfig } from '../../tools/operations/config.js';
import { isVolatileStore } from '../../ports/volatile-store.js';
import type { HandlerPlan } from '../../handlers/plan/handler-plan.js';
import { memoryAttemptStore } from '../../stores/memory/memory-attempt-store.js';

const USE_MEMORY_STORE_HINT = 'use a memory store in tests, or pass "realStores: true" if this is a test database';

/**
 * Replaces the config's attempt store, and reports its other real stores. Those cannot be replaced, because the
 * application's code writes to them directly. Stores that the test passes itself are left alone.
 * @param given The argument of `testRuntime`.
 */
export function replaceOrRejectRealStores(
  given: PulseworkConfig,
  plans: readonly HandlerPlan[],
  check: OptionChecker,
): Pick<PulseworkConfig, 'attemptStore'> {
  const declared = declaredStoreOptions(given);
  if (declared === undefined) return {};
  const { outbox, attemptStore, handlers } = given;
  if (outbox === declared.outbox && isNonMemoryStore(outbox?.store)) {
    check.problem(
      `"outbox" uses the store "${outbox?.store.name}", whose messages the test would publish to its own broker and delete; ${USE_MEMORY_STORE_HINT}`,
    );
  }
  if (handlers?.some((handler) => declared.handlers?.includes(handler)) === true) {
    for (const plan of plans) {
      for (const option of ['effects', 'idempotent'] as const) {
        if (isNonMemoryStore(plan[option]?.store)) {
          check.problem(
            `"${option}" of handler "${plan.name}" uses the store "${plan[option]?.store.name}", which the test would write to; ${USE_MEMORY_STORE_HINT}`,
          );
        }
      }
    }
  }
  return attemptStore === declared.attemptStore && isNonMemoryStore(attemptStore)
    ? { attemptStore: memoryAttemptStore() }
    : {};
}

function isNonMemoryStore(store: { readonly name: string } | undefined): boolean {
  return store !== undefined && !isVolatileStore(store);
}
