// `test` with fixtures for a real Pulsar. If a fixture is unavailable, tests that use it are skipped with the reason.
import { afterAll, inject, test as base } from 'vitest';
import { closedAfterTest } from '../../closed-after-test.js';
import { pythonMissing, startJavaPeer, startPythonPeer } from './client-peers.js';
import type { FaultyProxy } from './faulty-proxy.js';
import type { PulsarPeer } from './pulsar-peer.js';
import { requireBroker, type ProvidedPulsar } from './required-broker.js';
import { startPulsar, type PulsarOptions, type RealPulsar } from './real-pulsar.js';
import { SharedPulsar } from './shared-pulsar.js';

export type { SharedPulsar } from './shared-pulsar.js';

export interface IntegrationFixtures {
  /** The broker that all tests share. Never stopped or reconfigured. */
  readonly pulsar: SharedPulsar;
  /** A proxy in front of the shared broker, initially without faults. */
  readonly proxy: FaultyProxy;
  /** Starts a private broker that stops after the test. Run only one at a time. */
  readonly startBroker: (options?: PulsarOptions) => Promise<RealPulsar>;
  readonly java: PulsarPeer;
  readonly python: PulsarPeer;
}

export const test = base.extend<IntegrationFixtures>({
  pulsar: async ({ skip }, use) => {
    const { address, origin } = provided();
    if (address === undefined) return skipped(skip, origin);
    await use(new SharedPulsar(address));
  },
  proxy: async ({ pulsar, skip }, use) => {
    if (pulsar.address.proxies.length === 0) {
      return skipped(skip, 'this broker has no place for a proxy: unset PULSAR_URL');
    }
    // The proxy closes after the test's clients. Otherwise they would reconnect to a port that another test may have
    // taken.
    await use(closedAfterTest(await pulsar.proxy()));
  },
  startBroker: async ({ skip }, use) => {
    const { cannotStart } = provided();
    if (cannotStart !== undefined) return skipped(skip, cannotStart);
    const started: RealPulsar[] = [];
    await use(async (options) => {
      const broker = await startPulsar(options);
      started.push(broker);
      return broker;
    });
    for (const broker of started) await broker.stop();
  },
  java: async ({ skip }, use) => {
    await needsClient('java', skip);
    await useOpened(await peers.java(), use);
  },
  python: async ({ skip }, use) => {
    await needsClient('python', skip);
    await useOpened(await peers.python(), use);
  },
});

/** Adds a `broker` fixture: a private broker for the test file, started by the first test that uses it. */
export function testWithBroker(options: PulsarOptions = {}) {
  const start = once(() => startPulsar(options));
  afterAll(async () => (await start.value?.catch(() => undefined))?.stop());
  return test.extend<{ readonly broker: RealPulsar }>({
    broker: async ({ skip }, use) => {
      const { cannotStart } = provided();
      if (cannotStart !== undefined) return skipped(skip, cannotStart);
      await use(await start());
    },
  });
}

/**
 * Closes the test's consumers and producers. The client outlives the test, so they would otherwise keep reconnecting.
 */
async function useOpened(client: PulsarPeer, use: (peer: PulsarPeer) => Promise<void>): Promise<void> {
  const peer = client.another();
  await use(peer);
  await peer.closeOpened();
}

/** All files of a test worker share the peers, because Java takes seconds to start. The peers exit with the worker. */
const peers = { java: once(startJavaPeer), python: once(startPythonPeer) };

const missingPython = once(pythonMissing);

/** Skips the test if this machine cannot run the client. */
export async function needsClient(client: 'java' | 'python', skip: (reason: string) => never): Promise<void> {
  const missing = client === 'java' ? provided().cannotStart : await missingPython();
  if (missing !== undefined) skipped(skip, missing);
}

function provided(): ProvidedPulsar {
  const pulsar = inject('pulsar') as ProvidedPulsar | undefined;
  if (pulsar !== undefined) return pulsar;
  const missing = 'no broker: none was looked for (the global set-up of the integration projects did not run)';
  return { address: undefined, origin: missing, cannotStart: missing };
}

function skipped(skip: (reason: string) => never, reason: string): never {
  requireBroker(reason);
  return skip(reason);
}

interface Once<T> {
  (): Promise<T>;
  /** The result of the first call, or undefined before that call. */
  readonly value: Promise<T> | undefined;
}

function once<T>(start: () => Promise<T>): Once<T> {
  let value: Promise<T> | undefined;
  const call = (): Promise<T> => (value ??= start());
  return Object.defineProperty(call, 'value', { get: () => value }) as Once<T>;
}
