// Locates the transaction coordinators of scalable topics. They are separate from the classic ones.
import { transactionsUnavailableError } from '../../shared/transactions/transaction-errors.js';
import type { Connection } from '../network/connection.js';
import { connectionLostError, serverError } from '../network/server-errors.js';
import { advertisedHost } from '../network/service-url.js';
import type { CommandBody } from '../protocol/commands.js';
import { runOnScalableBroker, connectToBrokerUrl, openWatch, type ClusterRequestContext } from './scalable-brokers.js';

type CoordinatorAssignments = NonNullable<CommandBody<'WATCH_TC_ASSIGNMENTS_UPDATE'>['snapshot']>;

const COORDINATORS_SYSTEM_TOPIC = 'topic://pulsar/system/transaction-coordinators';

/** @throws TransportError TRANSACTIONS_UNAVAILABLE, NOT_SUPPORTED. */
export function fetchScalableCoordinatorCount(context: ClusterRequestContext): Promise<number> {
  return runOnScalableBroker(
    context,
    COORDINATORS_SYSTEM_TOPIC,
    async (broker) => (await fetchCoordinatorAssignments(context, broker)).count,
  );
}

/** Connects to the broker that runs a coordinator now. @throws TransportError */
export function connectToScalableCoordinator(context: ClusterRequestContext, tcId: number): Promise<Connection> {
  return runOnScalableBroker(context, COORDINATORS_SYSTEM_TOPIC, async (broker) => {
    const { assignments = [] } = await fetchCoordinatorAssignments(context, broker);
    const assigned = assignments.find((assignment) => assignment.tcId === tcId);
    const urls = { plain: assigned?.brokerServiceUrl, tls: assigned?.brokerServiceUrlTls };
    const host = advertisedHost(urls, context.options.serviceUrl.tls);
    if (host === undefined) throw connectionLostError(`no broker runs the scalable transaction coordinator ${tcId}`);
    return connectToBrokerUrl(context, broker, host);
  });
}

async function fetchCoordinatorAssignments(
  context: ClusterRequestContext,
  broker: Connection,
): Promise<CoordinatorAssignments> {
  if (broker.features.supportsTcMetadataDiscovery !== true) {
    throw transactionsUnavailableError(
      'the broker has no coordinators for scalable topics; set transactionCoordinatorEnabled=true and transactionCoordinatorScalableTopicsEnabled=true',
    );
  }
  const watch = openWatch(context, broker, { name: 'WATCH_TC_ASSIGNMENTS', body: {} });
  const { snapshot, error = 0, message } = await watch.firstUpdate.finally(() => watch.close());
  if (snapshot === undefined) throw serverError('lookup of the scalable transaction coordinators', error, message);
  return snapshot;
}
