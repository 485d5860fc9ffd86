// `workflow-uuids`: the first `flow.uuid()` of many runs, which differ only in their seeds, must not repeat.
import { randomSeed } from '../../../src/workflow/events/workflow-ids.js';
import { HashedValues } from '../../../src/workflow/values/run-values.js';
import { scattered } from '../../support/seeded.js';
import type { Campaign } from '../campaign.js';

export const workflowUuidsCampaign: Campaign = {
  name: 'workflow-uuids',
  says: 'draws flow.uuid() in ten million runs; no id may repeat',
  defaultRuns: 1,
  runLimitMs: 3_600_000,
  choices: { ids: ['10000000', '1000000'] },
  run(seed, _minutes, { ids }) {
    const repeats = countRepeatedUuids(seed, Number(ids));
    return Promise.resolve(repeats === 0 ? [] : [`${repeats} ids repeat`]);
  },
};

/** Compares only the last 64 bits, so that the ids fit in memory. Equal ids are equal there too. */
export function countRepeatedUuids(seed: number, runs: number): number {
  const random = scattered(seed);
  const words = new Uint32Array(2 * runs);
  for (let run = 0; run < runs; run++) {
    const uuid = new HashedValues({ name: 'order', id: 'A', run: 1, seed: randomSeed(random) }).uuid();
    words[2 * run] = Number.parseInt(uuid.slice(19, 23) + uuid.slice(24, 28), 16);
    words[2 * run + 1] = Number.parseInt(uuid.slice(28), 16);
  }
  return new BigUint64Array(words.buffer).toSorted().filter((id, index, all) => id === all[index - 1]).length;
}
