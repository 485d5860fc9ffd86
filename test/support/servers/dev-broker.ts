// A durable embedded broker behind the development server, in a temporary folder.
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { BrokerOptions } from '../../../src/pulsar/broker/base/broker-options.js';
import { serveBroker } from '../../../src/pulsar/server/broker-server.js';
import { EmbeddedBroker } from '../../../src/embedded.js';
import { systemClock } from '../../../src/index.js';
import { sqliteStore } from '../../../src/sqlite.js';

export interface DevBroker {
  readonly broker: EmbeddedBroker;
  readonly serviceUrl: string;
  /** Closes this broker and starts another one with the same data on a new port. */
  restart(): Promise<DevBroker>;
  close(): Promise<void>;
}

export async function startDevBroker(options: BrokerOptions = {}, folder?: string): Promise<DevBroker> {
  const dir = folder ?? (await mkdtemp(join(tmpdir(), 'pulsework-dev-')));
  const broker = new EmbeddedBroker({ ...options, clock: systemClock, store: sqliteStore({ dir }) });
  const server = await serveBroker(broker);
  const stop = (): Promise<void> => server.close().then(() => broker.close());
  return {
    broker,
    serviceUrl: server.serviceUrl,
    restart: () => stop().then(() => startDevBroker(options, dir)),
    close: () => stop().then(() => rm(dir, { recursive: true, force: true })),
  };
}
