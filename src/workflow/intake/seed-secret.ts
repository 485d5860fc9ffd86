// A tick or message is public knowledge, and `flow.uuid()` follows from a run's seed. Seeds that derive from such a cause
// therefore include a random value. It is kept in the store, so that a backup contains it.
import type { IntakeDependencies } from './intake-dependencies.js';

type Dependencies = Pick<IntakeDependencies, 'records' | 'newSeed' | 'seedSecretByWorkflow'>;

/** Call it well before the first run too, so that earlier backups have the secret. @throws store errors */
export async function ensureSeedSecret(workflow: string, deps: Dependencies): Promise<string> {
  const known = deps.seedSecretByWorkflow.get(workflow);
  if (known !== undefined) return known;
  const secret = await deps.records.quiet.seedSecrets.ensure(workflow, deps.newSeed());
  deps.seedSecretByWorkflow.set(workflow, secret);
  return secret;
}
