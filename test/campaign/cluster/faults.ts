// Plans the faults of a run from its seed, and injects them.
import { setTimeout as sleep } from 'node:timers/promises';
import type { PulsarCluster } from '../../support/servers/real-pulsar/cluster/pulsar-cluster.js';
import { scattered } from '../../support/seeded.js';
import type { FaultKind } from './evidence.js';
import { NAMESPACES } from './workload.js';

export const FAULT_KINDS: readonly FaultKind[] = ['kill', 'terminate', 'freeze', 'unload', 'blackout'];

/** A killed broker cannot register again until its 30 s ZooKeeper session has expired. */
const SESSION_EXPIRY_MS = 35_000;
/** Longer than every client timeout. The longest ones, for keep-alive and reconnect backoff, are 60 s. */
const LONG_OUTAGE_MS = 70_000;
const MAX_DELAY_MS = 300;

export interface Fault {
  readonly kind: FaultKind;
  readonly broker: number;
  /** The time from a burst of inputs to the fault, which varies the work that is in flight. */
  readonly delayMs: number;
}

/** One fault of each kind, in random order. */
export function planFaults(seed: number): readonly Fault[] {
  const random = scattered(seed);
  const below = (limit: number): number => Math.floor(random() * limit);
  const remaining = [...FAULT_KINDS];
  return FAULT_KINDS.map(() => ({
    kind: remaining.splice(below(remaining.length), 1)[0]!,
    broker: below(2),
    delayMs: below(MAX_DELAY_MS),
  }));
}

/** Resolves when the outage is over. The caller restarts the brokers. */
export async function inject(cluster: PulsarCluster, fault: Fault): Promise<void> {
  const broker = cluster.brokers[fault.broker]!;
  switch (fault.kind) {
    case 'kill':
      await broker.kill();
      return sleep(SESSION_EXPIRY_MS);
    case 'terminate':
      return broker.terminate();
    case 'freeze':
      broker.freeze();
      await sleep(LONG_OUTAGE_MS);
      broker.thaw();
      return;
    case 'unload':
      // The transaction coordinators live in pulsar/system.
      await Promise.all(
        [...NAMESPACES, 'pulsar/system'].map((namespace) =>
          broker.admin.call('PUT', `/namespaces/${namespace}/unload`),
        ),
      );
      return;
    case 'blackout':
      await Promise.all(cluster.brokers.map((each) => each.kill()));
      return sleep(LONG_OUTAGE_MS);
  }
}
