// Finds a reader that the broker has attached to a topic which it no longer serves.
//
// If a reader subscribes during an unload, Pulsar 4.0.7 can add its subscription to the closing topic. The broker never
// disconnects that reader or sends it a new message, and keeps reporting the old end of the topic. A second SUBSCRIBE
// with the same name goes to the live topic, which answers "busy" only if it has the reader.
import { subcodeOf } from '../../../core/base/error-subcodes.js';
import { TransportError, catchIfPromise, isPermanentError } from '../../../core/base/errors.js';
import { Alarm } from '../../../core/base/async/timers.js';
import type { WireContext } from '../cluster/wire-context.js';
import type { Connection } from '../network/connection.js';
import { buildSubscribeCommand, type ConsumerSpec } from './subscribe-command.js';

/** Most short-lived readers have closed by then, which spares the broker a request and a warning in its log. */
const CHECK_DELAY_MS = 2_000;

export interface CheckedReader {
  readonly spec: ConsumerSpec;
  /** The topic's name in commands. */
  readonly brokerName: string;
  readonly connection: Connection;
  /** A seek detaches the reader from its subscription. */
  readonly isSeeking: () => boolean;
  /** May be called after `close`. */
  readonly onOrphaned: () => void;
}

type Verdict = 'attached' | 'orphaned' | 'unknown';

/** Checks one registration, until the broker has given a clear answer. */
export function checkForOrphanedReader(context: WireContext, reader: CheckedReader): Pick<Alarm, 'close'> {
  const alarm = new Alarm(context.options.clock, () => void check());
  const check = async (): Promise<void> => {
    const verdict = reader.isSeeking() ? 'unknown' : await probe(reader, context.nextId());
    if (verdict === 'unknown' || reader.isSeeking()) alarm.set(CHECK_DELAY_MS);
    else if (verdict === 'orphaned') reader.onOrphaned();
  };
  alarm.set(CHECK_DELAY_MS);
  return alarm;
}

async function probe({ spec, brokerName: topic, connection }: CheckedReader, consumerId: number): Promise<Verdict> {
  // A second Exclusive consumer would make the broker test the connection, and close it if this process is slow.
  const probeSpec: ConsumerSpec = { ...spec, type: 'failover', createTopics: false };
  const command = buildSubscribeCommand(probeSpec, { topic, consumerId, consumerEpoch: 0 }, connection);
  const verdict = await connection.request('SUBSCRIBE', command, topic).then((): Verdict => 'orphaned', verdictOfError);
  // After a timeout, the broker may still register the probe.
  if (verdict !== 'attached') catchIfPromise(connection.request('CLOSE_CONSUMER', { consumerId }, topic));
  return verdict;
}

function verdictOfError(error: unknown): Verdict {
  const code = error instanceof TransportError ? error.code : undefined;
  if (code === 'TOPIC_NOT_FOUND' || subcodeOf(error) === 'SERVICE_NOT_READY') return 'orphaned';
  // A policy can forbid Failover subscriptions. The reader then goes unchecked.
  return code === 'CONSUMER_BUSY' || isPermanentError(error) ? 'attached' : 'unknown';
}
