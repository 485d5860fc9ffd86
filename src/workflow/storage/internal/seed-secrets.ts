// The seed secret of a workflow type is the seed of a record, so that a backup contains it.
import { PulseworkError } from '../../../core/base/errors.js';
import { RECORD_FORMAT_VERSION, recordKeyOf } from './record-kinds.js';
import type { StoreCalls } from '../store-calls.js';

export class SeedSecrets {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  /** Stores `candidate` unless the type has a secret. @returns the stored secret */
  async ensure(workflow: string, candidate: string): Promise<string> {
    const key = recordKeyOf('seedSecret', workflow, 'secret');
    const created = { version: RECORD_FORMAT_VERSION, seed: candidate, attributes: {} };
    const record = await this.#calls.write('reading the seed secret', async ({ plain, now }) =>
      (await plain.start(key, created, now())) ? created : plain.get(key),
    );
    if (record === undefined) throw new PulseworkError('STORE_FAILED', `the record "${key.name}" could not be created`);
    return record.seed;
  }
}
