// A tick or message is public knowledge, and `flow.uuid()` follows from a run's seed. Seeds that derive from such a cause
// therefore include a random value. It is kept in the store, so that a backup contains it.
import { PulseworkError } from '../../core/base/errors.js';
import type { ActivationDependencies } from '../base/activation-dependencies.js';
import { CONTROLLER_FORMAT_VERSION } from '../records/controller-record.js';
import { withoutCodec } from '../records/stored-records.js';

/** Followed by the workflow name. The secret is the record's seed. */
export const SEED_SECRET_RECORD_PREFIX = 'pulsework/seeds/';

type Dependencies = Pick<ActivationDependencies, 'storeOnce' | 'clock' | 'newSeed'>;

const secretsByProcess = new WeakMap<Dependencies, Map<string, string>>();

/** Call it well before the first run too, so that earlier backups have the secret. @throws store errors */
export async function ensureSeedSecret(workflow: string, deps: Dependencies): Promise<string> {
  const known = secretsByProcess.get(deps)?.get(workflow);
  if (known !== undefined) return known;
  const key = { name: SEED_SECRET_RECORD_PREFIX + workflow, id: 'secret' };
  const created = { version: CONTROLLER_FORMAT_VERSION, seed: deps.newSeed(), attributes: {} };
  const record = await deps.storeOnce('reading the seed secret', async (store) =>
    (await withoutCodec(store).start(key, created, deps.clock.now())) ? created : withoutCodec(store).get(key),
  );
  if (record === undefined) throw new PulseworkError('STORE_FAILED', `the record "${key.name}" could not be created`);
  secretsByProcess.set(deps, new Map(secretsByProcess.get(deps)).set(workflow, record.seed));
  return record.seed;
}
