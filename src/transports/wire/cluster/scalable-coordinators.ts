// Locates the transaction coordinators of scalable topics. They are separate from the classic ones.
import { transactionsUnavailable } from '../../../transactions/transaction-errors.js';
import type { Connection } from '../network/connection.js';
import { connectionLost, serverError } from '../network/server-errors.js';
import { advertisedHost } from '../network/service-url.js';
import type { CommandBody } from '../protocol/commands.js';
import { askScalableBroker, connectToBrokerUrl, openWatch, type ClusterAccess } from './scalable-brokers.js';

type Assignments = NonNullable<CommandBody<'WATCH_TC_ASSIGNMENTS_UPDATE'>['snapshot']>;

const SYSTEM_TOPIC = 'topic://pulsar/system/transaction-coordinators';

/** @throws TransportError TRANSACTIONS_UNAVAILABLE, NOT_SUPPORTED. */
export function scalableCoordinatorCount(context: ClusterAccess): Promise<number> {
  return askScalableBroker(context, SYSTEM_TOPIC, async (broker) => (await fetchAssignments(context, broker)).count);
}

/** Connects to the broker that runs a coordinator now. @throws TransportError */
export function connectToScalableCoordinator(context: ClusterAccess, tcId: number): Promise<Connection> {
  return askScalableBroker(context, SYSTEM_TOPIC, async (broker) => {
    const { assignments = [] } = await fetchAssignments(context, broker);
    const assigned = assignments.find((assignment) => assignment.tcId === tcId);
    const urls = { plain: assigned?.brokerServiceUrl, tls: assigned?.brokerServiceUrlTls };
    const host = advertisedHost(urls, context.options.serviceUrl.tls);
    if (host === undefined) throw connectionLost(`no broker runs the scalable transaction coordinator ${tcId}`);
    return connectToBrokerUrl(context, broker, host);
  });
}

async function fetchAssignments(context: ClusterAccess, broker: Connection): Promise<Assignments> {
  if (broker.features.supportsTcMetadataDiscovery !== true)
    throw transactionsUnavailable(
      'the broker has no coordinators for scalable topics; set transactionCoordinatorEnabled=true and transactionCoordinatorScalableTopicsEnabled=true',
    );
  const watch = openWatch(context, broker, { name: 'WATCH_TC_ASSIGNMENTS', body: {} });
  const { snapshot, error = 0, message } = await watch.answer.finally(() => watch.close());
  if (snapshot === undefined) throw serverError('lookup of the scalable transaction coordinators', error, message);
  return snapshot;
}
