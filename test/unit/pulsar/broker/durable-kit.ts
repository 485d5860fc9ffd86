// A durable broker in a temporary folder, which a test can close and open again.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import type { EmbeddedBrokerOptions } from '../../../../src/pulsar/broker/embedded-broker.js';
import type { DurableBrokerStore } from '../../../../src/ports/broker-store.js';
import { sqliteStore } from '../../../../src/sqlite.js';
import { sqliteDrivers } from '../../../support/fixtures/metadata-places.js';
import { TestBroker } from './broker-kit.js';

export class BrokerFolder {
  readonly #dir = mkdtempSync(join(tmpdir(), 'pulsework-restart-'));
  #current: TestBroker | undefined;

  constructor() {
    onTestFinished(async () => {
      await this.#current?.broker.close();
      rmSync(this.#dir, { recursive: true });
    });
  }

  newStore(): DurableBrokerStore {
    return sqliteStore({ dir: this.#dir, driver: sqliteDrivers['libsql'] });
  }

  /** Closes the previous broker, and opens a new one on the same data. */
  async start(options: Partial<EmbeddedBrokerOptions> = {}): Promise<TestBroker> {
    await this.#current?.broker.close();
    this.#current = new TestBroker({ store: this.newStore(), ...options });
    await this.#current.broker.open();
    return this.#current;
  }

  /** Closes the broker, and returns the texts of the messages in its file. */
  async storedTexts(): Promise<string[]> {
    await this.#current?.broker.close();
    const store = this.newStore();
    const { topics } = await store.open();
    await store.close();
    const entries = topics.flatMap(({ ledgers }) => ledgers.flatMap((ledger) => ledger.entries));
    return entries.flatMap((entry) => entry?.messages ?? []).map(({ payload }) => Buffer.from(payload!).toString());
  }
}
