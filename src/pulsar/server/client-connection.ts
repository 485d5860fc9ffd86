// One client's socket: the handshake, framing and dispatch of commands. An error affects only this connection.
import type { Socket } from 'node:net';
import { notSupported } from '../broker/base/broker-errors.js';
import { toError } from '../../core/base/errors.js';
import { SocketWriter } from '../client/network/socket-writer.js';
import type { Command, CommandBody } from '../client/protocol/commands.js';
import { DEVELOPMENT_SERVER_VERSION } from '../client/protocol/connection-commands.js';
import { FrameReader } from '../client/protocol/frame-reader.js';
import { decodeFrame, encodeCommand } from '../client/protocol/frames.js';
import { WireFormatError } from '../client/protocol/wire-format-error.js';
import { consumerCommands } from './consumer-commands.js';
import { errorFields, errorResponse } from './error-responses.js';
import { lookupCommands } from './lookup-commands.js';
import { producerCommands } from './producer-commands.js';
import { scalableCommands, replaceSegmentWithTopicName } from './scalable-commands.js';
import { schemaCommands } from './schema-commands.js';
import type { CommandHandlers, ServerState, Session } from './session.js';
import { transactionCommands } from './transaction-commands.js';

const PROTOCOL_VERSION = 21;
/** Pulsar lets a frame exceed the advertised message size by this much, and clients rely on it. */
const FRAME_PADDING_BYTES = 10 * 1024;

export class ClientConnection {
  readonly #socket: Socket;
  readonly #writer: SocketWriter;
  readonly #session: Session;
  readonly #closeCallbacks: (() => void)[] = [];
  /** Undefined until the client has sent CONNECT. */
  #handlers: CommandHandlers | undefined;
  #isClosed: boolean = false;

  constructor(socket: Socket, state: ServerState) {
    const { clock, options } = state.broker;
    this.#socket = socket;
    this.#writer = new SocketWriter(socket, clock);
    this.#session = {
      ...state,
      send: (name, body) => this.#writer.write(encodeCommand(name, body)),
      write: (frame) => this.#writer.write(frame),
      fail: (error) => this.#fail(error),
      onClose: (release) => void this.#closeCallbacks.push(release),
    };
    const reader = new FrameReader(options.maxMessageBytes + FRAME_PADDING_BYTES, (frame) => this.#receive(frame));
    socket.on('data', (chunk: Buffer) => {
      try {
        reader.push(chunk);
      } catch (error) {
        this.#fail(error);
      }
      // Accept no further requests or permits from a client that is not reading its responses.
      if (socket.writableNeedDrain) socket.pause();
    });
    socket.on('drain', () => socket.resume());
    for (const event of ['end', 'error', 'close']) socket.on(event, () => this.close());
  }

  /** Closes the client's producers and consumers. Unacknowledged messages are redelivered. Idempotent. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#writer.flush();
    this.#socket.destroy();
    for (const release of this.#closeCallbacks) {
      try {
        release();
      } catch (error) {
        this.#session.logger?.warn('the development broker could not clean up after a connection', { error });
      }
    }
  }

  #receive(frame: Buffer): void {
    if (this.#isClosed) return;
    const { command, payload } = decodeFrame(frame);
    // The request id of an unknown command cannot be read, so only closing the connection ends the client's wait.
    if (command === undefined) throw notSupported('the development broker does not know this command; use Pulsar');
    if (this.#handlers !== undefined) void this.#handle(this.#handlers, command, payload);
    else if (command.name === 'CONNECT') this.#handleConnect(command.body);
    else throw new WireFormatError(`expected CONNECT, got ${command.name}`);
  }

  async #handle(handlers: CommandHandlers, command: Command, payload: Buffer): Promise<void> {
    const { name, body } = command;
    try {
      const handler = handlers[name];
      if (handler === undefined) throw notSupported(`the development broker does not support ${name}; use Pulsar`);
      // TypeScript cannot correlate the name with its body type through the table.
      await handler(replaceSegmentWithTopicName(this.#session.broker, body) as never, payload);
    } catch (error) {
      this.#sendErrorResponse(command, error);
    }
  }

  #sendErrorResponse(command: Command, error: unknown): void {
    try {
      const response = errorResponse(command, error);
      if (response === undefined) this.#fail(error);
      else this.#writer.write(response);
    } catch (encodingError) {
      this.#fail(encodingError);
    }
  }

  #handleConnect({ protocolVersion = 0 }: CommandBody<'CONNECT'>): void {
    const session = this.#session;
    const { maxMessageBytes } = session.broker.options;
    this.#handlers = {
      PING: () => session.send('PONG', {}),
      PONG: () => undefined,
      ...lookupCommands(session),
      ...scalableCommands(session),
      ...schemaCommands(session),
      ...producerCommands(session),
      ...consumerCommands(session),
      ...transactionCommands(session),
    };
    session.send('CONNECTED', {
      serverVersion: DEVELOPMENT_SERVER_VERSION,
      protocolVersion: Math.min(protocolVersion, PROTOCOL_VERSION),
      // The broker's own limit has no padding.
      maxMessageSize: Math.max(maxMessageBytes - FRAME_PADDING_BYTES, Math.ceil(maxMessageBytes / 2)),
      featureFlags: {
        supportsTopicWatchers: true,
        supportsGetPartitionedMetadataWithoutAutoCreation: true,
        supportsScalableTopics: true,
        supportsTcMetadataDiscovery: session.broker.transactions !== undefined,
      },
    });
  }

  #fail(error: unknown): void {
    if (this.#isClosed) return;
    const fields = { clientPort: this.#socket.remotePort, reason: toError(error).message };
    this.#session.logger?.warn('the development broker closed a connection', fields);
    this.#session.send('ERROR', { requestId: -1, ...errorFields(error) });
    this.close();
  }
}
