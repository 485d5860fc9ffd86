// Removes the payloads and error texts from a handler's idempotency records. The records stay, and suppress duplicates.
import { ConfigurationError } from '../../../core/base/errors.js';
import { withoutPayloads } from '../../../core/formats/recorded-outcome.js';
import { createRecordMatcher } from '../../../ports/idempotency-store.js';
import { recordsOfKey } from '../../../handlers/effects/idempotency-key.js';
import type { Inspection } from './inspection.js';
import type { EraseOutcomesOptions, EraseOutcomesResult } from './types.js';

/** @throws ConfigurationError, or the error of the store */
export async function eraseOutcomes(
  inspection: Inspection,
  { handler, keys, dryRun }: EraseOutcomesOptions,
): Promise<EraseOutcomesResult> {
  const { idempotent, effects } = inspection.planOf(handler);
  const guard = idempotent ?? effects;
  if (guard === undefined) {
    throw new ConfigurationError([`"${handler}" has neither "idempotent" nor "effects", so it records no outcomes`]);
  }
  const { store, scope } = guard;
  if (store.rewriteOutcomes === undefined) {
    throw new ConfigurationError([`store "${store.name}" has no rewriteOutcomes method, so it cannot erase outcomes`]);
  }
  const matchByKey = new Map(keys.map((key) => [key, recordsOfKey(scope, key)]));
  const matches = [...matchByKey.values()];
  const all = { keys: matches.flatMap((each) => each.keys), prefixes: matches.flatMap((each) => each.prefixes) };
  const matchesOf = createRecordMatcher(all);
  const matched = new Set<string>();
  let erased = 0;
  await store.rewriteOutcomes(all, (outcome, storedKey) => {
    erased += 1;
    for (const each of matchesOf(storedKey)) matched.add(each);
    return dryRun === true ? undefined : withoutPayloads(outcome);
  });
  if (store.name === 'memory') {
    inspection.note('The store is in memory, so each other process keeps its records until it exits.');
  }
  for (const [key, match] of matchByKey) {
    if (![...match.keys, ...match.prefixes].some((each) => matched.has(each))) {
      inspection.noteShortfall(
        `${handler} has no record for ${JSON.stringify(key)}. It has expired, or the "key" function returns another text.`,
      );
    }
  }
  return { erased, ...inspection.findings };
}
