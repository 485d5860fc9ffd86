// Checks whether the broker answers. A process without consumers would not notice an outage otherwise.
import { PulseworkError } from '../../../core/base/errors.js';
import { seconds } from '../../../core/base/options.js';
import { endsWithin } from '../../../core/base/async/waits.js';
import type { Clock } from '../../../ports/clock.js';
import type { Transport } from '../../../ports/transport.js';
import type { ClusterInspector } from '../../../pulsar/client/cluster/cluster-inspector.js';
import { CachedRead } from './cached-read.js';

const PROBE_TIMEOUT_MS = seconds(5);
const PROBE_INTERVAL_MS = seconds(2);

/** The result has an error while the broker is unreachable. Only `wire()` is probed. */
export function createBrokerProbe(transport: Transport, clock: Clock, namespace: string): CachedRead<true> {
  const { inspector } = (transport as { client?: { inspector?: ClusterInspector } }).client ?? {};
  const probe = async (): Promise<true> => {
    if (inspector === undefined) return true;
    const asking = pingBroker(inspector, `persistent://${namespace}/lookup`);
    const ended = asking.catch(() => undefined);
    if (await endsWithin(clock, ended, PROBE_TIMEOUT_MS)) return asking;
    throw new Error(`the broker did not answer within ${PROBE_TIMEOUT_MS / 1_000} s`);
  };
  return new CachedRead(clock, probe, () => PROBE_INTERVAL_MS);
}

async function pingBroker(inspector: ClusterInspector, topic: string): Promise<true> {
  await inspector.connect([topic]);
  // An open connection proves nothing, but any answer does, even a denial.
  await inspector.topicExists(topic).catch((error: unknown) => {
    if (error instanceof PulseworkError && ['CONNECTION_LOST', 'CALL_TIMED_OUT'].includes(error.code)) throw error;
  });
  return true;
}
