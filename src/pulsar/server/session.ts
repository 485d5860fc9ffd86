// The interface between a client connection and its command handlers.
import type { EmbeddedBroker } from '../broker/embedded-broker.js';
import type { Logger } from '../../ports/logger.js';
import type { CommandBody, CommandName } from '../client/protocol/commands.js';
import type { TransactionTimeouts } from './transaction-timeouts.js';

/** Shared by all connections of a server. */
export interface ServerState {
  readonly broker: EmbeddedBroker;
  readonly serviceUrl: string;
  readonly logger: Logger | undefined;
  /** Rises with each exclusive producer of a topic, so that a replaced producer cannot reconnect. */
  readonly topicEpochs: Map<string, number>;
  readonly transactionTimeouts: TransactionTimeouts;
}

export interface Session extends ServerState {
  send<N extends CommandName>(name: N, body: CommandBody<N>): void;
  write(frame: Buffer): void;
  /** Reports the error to the client and closes the connection. */
  fail(error: unknown): void;
  onClose(release: () => void): void;
}

/** A handler's error becomes the response. If the command has no request id, the error closes the connection. */
export type CommandHandlers = {
  readonly [N in CommandName]?: (body: CommandBody<N>, payload: Buffer) => void | Promise<void>;
};
