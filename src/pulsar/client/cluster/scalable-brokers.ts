// Reaches the brokers that answer commands for scalable topics, and opens watches on them.
import { TransportError } from '../../../core/base/errors.js';
import type { Connection } from '../network/connection.js';
import type { CommandBody } from '../protocol/commands.js';
import { alreadyClosedError } from '../network/server-errors.js';
import { formatHostPort, type HostPort } from '../network/service-url.js';
import type { ConnectionPool } from '../network/connection-pool.js';
import type { RetryOptions } from '../network/retry-transient.js';
import type { Lookup } from './lookup.js';

/** The part of `WireContext` that requests to the cluster need. */
export interface ClusterRequestContext {
  readonly options: RetryOptions;
  readonly pool: ConnectionPool;
  readonly lookup: Lookup;
  readonly nextId: () => number;
}

/**
 * Runs `query` on a broker that has scalable topics.
 * @param topic any full name in a namespace that the client may use.
 * @throws TransportError NOT_SUPPORTED, or the error of `query`.
 */
export function runOnScalableBroker<T>(
  { pool, lookup }: ClusterRequestContext,
  topic: string,
  query: (broker: Connection) => Promise<T>,
): Promise<T> {
  const ask = async (service: Connection): Promise<T> => {
    // Only a broker reports a size limit. A proxy answers nothing but classic lookups itself.
    const isProxy = service.maxMessageBytes === undefined;
    const broker = isProxy ? await lookup.anyBrokerFor(topic) : service;
    if (broker.features.supportsScalableTopics === true) return query(broker);
    const { address, proxyToBroker } = broker.target;
    // A proxy before 5.0 hides the feature of the brokers behind it.
    const problem =
      proxyToBroker === undefined
        ? `the broker at ${address} has no scalable topics; use Pulsar 5`
        : `the proxy at ${address} or the broker behind it has no scalable topics; upgrade the proxy to 5.0 or connect without it, and run brokers of 5.0 or later`;
    const text = `${topic}: ${problem} with scalableTopicsEnabled=true, or use a persistent:// topic`;
    throw new TransportError('NOT_SUPPORTED', text, { retriable: false });
  };
  return pool.askService(ask, { hedge: false });
}

/** Connects to a broker that `source` named, through the proxy if `source` uses one. */
export function connectToBrokerUrl(
  { pool }: ClusterRequestContext,
  source: Connection,
  broker: HostPort,
): Promise<Connection> {
  const { physical, proxyToBroker } = source.target;
  return proxyToBroker === undefined ? pool.to(broker) : pool.to(physical, formatHostPort(broker));
}

const CLOSE_COMMAND_BY_WATCH_COMMAND = {
  SCALABLE_TOPIC_LOOKUP: 'SCALABLE_TOPIC_CLOSE',
  WATCH_TC_ASSIGNMENTS: 'WATCH_TC_ASSIGNMENTS_CLOSE',
} as const;

interface UpdateByWatchCommand {
  SCALABLE_TOPIC_LOOKUP: CommandBody<'SCALABLE_TOPIC_UPDATE'>;
  WATCH_TC_ASSIGNMENTS: CommandBody<'WATCH_TC_ASSIGNMENTS_UPDATE'>;
}

export interface BrokerWatch<Update> {
  /** The first update. @throws TransportError CALL_TIMED_OUT, CONNECTION_LOST. */
  readonly firstUpdate: Promise<Update>;
  close(): void;
}

/** Opens a watch. The listener receives every update, the first included. */
export function openWatch<N extends keyof UpdateByWatchCommand>(
  { options, nextId }: ClusterRequestContext,
  connection: Connection,
  request: { readonly name: N; readonly body: Omit<CommandBody<N>, 'watchId'> },
  listener?: { updated(update: UpdateByWatchCommand[N]): void; detached(reason: Error): void },
): BrokerWatch<UpdateByWatchCommand[N]> {
  const { name, body } = request;
  const watchId = nextId();
  const { promise, resolve, reject } = Promise.withResolvers<UpdateByWatchCommand[N]>();
  const timer = options.clock.setTimer(options.requestTimeoutMs, () => {
    const text = `${name}: timed out after ${options.requestTimeoutMs} ms`;
    reject(new TransportError('CALL_TIMED_OUT', text, { retriable: true }));
  });
  if (!connection.isOpen) void connection.closed.then(reject);
  connection.scalableWatches.set(watchId, {
    updated: (update) => {
      resolve(update);
      listener?.updated(update);
    },
    detached: (reason) => {
      reject(reason);
      listener?.detached(reason);
    },
  });
  connection.send(name, { ...body, watchId } as CommandBody<N>);
  return {
    firstUpdate: promise.finally(() => timer.cancel()),
    close: () => {
      const closeCommand: (typeof CLOSE_COMMAND_BY_WATCH_COMMAND)[keyof UpdateByWatchCommand] =
        CLOSE_COMMAND_BY_WATCH_COMMAND[name];
      if (connection.scalableWatches.delete(watchId)) connection.send(closeCommand, { watchId });
      reject(alreadyClosedError(name));
    },
  };
}
