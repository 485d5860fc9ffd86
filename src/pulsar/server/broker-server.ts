// Serves an embedded broker on a loopback port with Pulsar's binary protocol. For development only.
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import type { EmbeddedBroker } from '../broker/embedded-broker.js';
import type { Logger } from '../../ports/logger.js';
import { ClientConnection } from './client-connection.js';
import { removeNonDurableSubscriptions } from './server-side-consumer.js';
import { TransactionTimeouts } from './transaction-timeouts.js';

/** The server has no authentication, so the address is not configurable. */
const HOST = '127.0.0.1';

export interface BrokerServerOptions {
  /** @default 0, any free port */
  readonly port?: number | undefined;
  /** Receives a warning for each connection that is closed because of an error, and the broker's warnings. @default none */
  readonly logger?: Logger | undefined;
}

export interface BrokerServer {
  readonly serviceUrl: string;
  readonly port: number;
  /** Disconnects all clients and stops listening. The broker stays open. Idempotent. */
  close(): Promise<void>;
}

/**
 * Opens the broker if necessary and starts listening. Close the server before the broker.
 * @throws Node's error if the port is not available, such as EADDRINUSE; the errors of `broker.open()`.
 */
export async function serveBroker(broker: EmbeddedBroker, options: BrokerServerOptions = {}): Promise<BrokerServer> {
  const { logger } = options;
  if (logger !== undefined) broker.warnings.reportTo((message) => logger.warn(message));
  await broker.open();
  const server = createServer({ noDelay: true }).listen(options.port ?? 0, HOST);
  await once(server, 'listening');
  removeNonDurableSubscriptions(broker);
  const { port } = server.address() as AddressInfo;
  const serviceUrl = `pulsar://${HOST}:${port}`;
  const transactionTimeouts = new TransactionTimeouts(broker);
  const state = { broker, serviceUrl, logger, transactionTimeouts, topicEpochs: new Map<string, number>() };
  const connections = new Set<ClientConnection>();
  server.on('error', (error) => logger?.warn('the development broker could not accept a connection', { error }));
  server.on('connection', (socket) => {
    const connection = new ClientConnection(socket, state);
    connections.add(connection);
    socket.on('close', () => connections.delete(connection));
  });
  const close = (): Promise<void> =>
    new Promise((resolve) => {
      transactionTimeouts.close();
      server.close(() => resolve());
      for (const connection of connections) connection.close();
    });
  return { serviceUrl, port, close };
}
