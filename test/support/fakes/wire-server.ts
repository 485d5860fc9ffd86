// A scripted Pulsar server on loopback, for cases that a real broker cannot produce on demand. It records the commands
// that it receives. Commands without a script get a broker's normal response.
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { createServer as createTlsServer, type TlsOptions as TlsServerOptions } from 'node:tls';
import { FakeClock } from '../../../src/testing/faults/fake-clock.js';
import type { Command, CommandBody, CommandName } from '../../../src/pulsar/client/protocol/commands.js';
import { FrameReader } from '../../../src/pulsar/client/protocol/frame-reader.js';
import { decodeFrame, encodeCommand } from '../../../src/pulsar/client/protocol/frames.js';
import type { RequestId } from '../../../src/pulsar/client/protocol/request-id.js';

/** Virtual time with real event loop turns, because socket writes are flushed on the next turn. */
export class SocketClock extends FakeClock {
  override nextTurn(run: () => void): void {
    setImmediate(run);
  }
}

/** Handlers by command name. A handler that sends nothing leaves the client waiting. */
export type Script = { [N in CommandName]?: (body: CommandBody<N>, peer: Peer) => void };

export class Peer {
  readonly #socket: Socket;

  constructor(socket: Socket) {
    this.#socket = socket;
  }

  send<N extends CommandName>(name: N, body: CommandBody<N>): void {
    this.raw(encodeCommand(name, body));
  }

  raw(bytes: Buffer): void {
    this.#socket.write(bytes);
  }

  cut(): void {
    this.#socket.destroy();
  }
}

/** The server's TLS settings. With `requestCert`, it also requires a client certificate. */
export type ServerIdentity = Pick<TlsServerOptions, 'cert' | 'key' | 'ca' | 'requestCert'>;

export class WireServer {
  readonly received: Command[] = [];
  /** The bytes that followed each SEND command, in arrival order. `decodeEntry` parses them. */
  readonly sections: Buffer[] = [];
  /** Connections that are open now, the newest last. */
  readonly peers: Peer[] = [];
  readonly url: string;
  /** A reader probes for its own subscription on a timer, so `received` leaves out that SUBSCRIBE. */
  answerReaderProbe: NonNullable<Script['SUBSCRIBE']> = ({ requestId }, peer) =>
    peer.send('ERROR', { requestId, error: 5, message: 'Subscription is of different type' });
  readonly #close: () => Promise<void>;
  #waiting: (() => void)[] = [];

  private constructor(url: string, close: () => Promise<void>) {
    this.url = url;
    this.#close = close;
  }

  /**
   * @param script overrides the default responses, and may be changed while the server runs.
   * @param identity a PEM certificate and key, which enable TLS.
   */
  static async start(script: Script = {}, identity?: ServerIdentity): Promise<WireServer> {
    const sockets = new Set<Socket>();
    const accept = (socket: Socket): void => {
      // As on a real broker. Otherwise a second write waits 40 ms for the client's delayed TCP acknowledgement.
      socket.setNoDelay(true);
      sockets.add(socket);
      socket.on('close', () => sockets.delete(socket));
      socket.on('error', () => undefined);
      server.#accept(socket, script);
    };
    const listener = identity === undefined ? createServer(accept) : createTlsServer(identity, accept);
    listener.on('tlsClientError', () => undefined);
    await new Promise<void>((resolve) => listener.listen(0, '127.0.0.1', resolve));
    const scheme = identity === undefined ? 'pulsar' : 'pulsar+ssl';
    const url = `${scheme}://127.0.0.1:${(listener.address() as AddressInfo).port}`;
    const server = new WireServer(url, async () => {
      for (const socket of sockets) socket.destroy();
      await new Promise((resolve) => listener.close(resolve));
    });
    return server;
  }

  /** Waits for the `count`-th command with this name. */
  async command<N extends CommandName>(name: N, count = 1): Promise<CommandBody<N>> {
    for (;;) {
      const found = this.received.filter((command) => command.name === name)[count - 1];
      if (found !== undefined) return found.body as CommandBody<N>;
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
  }

  /**
   * Pings the newest connection until the client sends nothing but its answer. Await it before asserting that a command
   * was not sent, because that command may still be in the socket, or behind a request such as a lookup.
   */
  async settled(): Promise<void> {
    for (;;) {
      const { length } = this.received;
      const pongs = this.received.filter(({ name }) => name === 'PONG').length;
      this.peers.at(-1)?.send('PING', {});
      await this.command('PONG', pongs + 1);
      if (this.received.slice(length).every(({ name }) => name === 'PONG')) return;
    }
  }

  close(): Promise<void> {
    return this.#close();
  }

  #accept(socket: Socket, script: Script): void {
    const peer = new Peer(socket);
    this.peers.push(peer);
    socket.on('close', () => this.peers.splice(this.peers.indexOf(peer), 1));
    const reader = new FrameReader(10_000_000, (frame) => {
      const { command, payload } = decodeFrame(frame);
      if (command?.name === 'SEND') this.sections.push(Buffer.from(payload));
      if (command !== undefined) this.#answer(command, peer, script);
    });
    socket.on('data', (chunk: Buffer) => reader.push(chunk));
  }

  #answer(command: Command, peer: Peer, script: Script): void {
    if (command.name === 'SUBSCRIBE' && command.body.durable === false && command.body.subType === 2) {
      return this.answerReaderProbe(command.body, peer);
    }
    this.received.push(command);
    const answer = script[command.name] ?? plainScript(this.url)[command.name];
    (answer as ((body: unknown, peer: Peer) => void) | undefined)?.(command.body, peer);
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const resolve of waiting) resolve();
  }
}

/** The answer to CONNECT of a broker with these features. */
export function connectedWith(featureFlags: CommandBody<'CONNECTED'>['featureFlags']): NonNullable<Script['CONNECT']> {
  const answer = { serverVersion: 'scripted', protocolVersion: 19, maxMessageSize: 100_000, featureFlags };
  return (_, peer) => peer.send('CONNECTED', answer);
}

/** The default responses: those of a broker that owns every topic. */
function plainScript(url: string): Script {
  const success = ({ requestId }: { readonly requestId: RequestId }, peer: Peer): void =>
    peer.send('SUCCESS', { requestId });
  return {
    CONNECT: connectedWith(undefined),
    PING: (_, peer) => peer.send('PONG', {}),
    PARTITIONED_METADATA: ({ requestId }, peer) =>
      peer.send('PARTITIONED_METADATA_RESPONSE', { requestId, partitions: 0, response: 0 }),
    LOOKUP: ({ requestId }, peer) =>
      peer.send('LOOKUP_RESPONSE', { requestId, response: 1, brokerServiceUrl: url, brokerServiceUrlTls: url }),
    SCALABLE_TOPIC_LOOKUP: ({ watchId }, peer) => peer.send('SCALABLE_TOPIC_UPDATE', { watchId, layout: { epoch: 0 } }),
    GET_SCHEMA: ({ requestId }, peer) => peer.send('GET_SCHEMA_RESPONSE', { requestId }),
    PRODUCER: ({ requestId }, peer) => peer.send('PRODUCER_SUCCESS', { requestId, producerName: 'scripted-1' }),
    SEND: ({ producerId, sequenceId }, peer) =>
      peer.send('SEND_RECEIPT', { producerId, sequenceId, messageId: { ledgerId: 1, entryId: sequenceId } }),
    ACK: ({ consumerId, requestId }, peer) =>
      requestId === undefined ? undefined : peer.send('ACK_RESPONSE', { consumerId, requestId }),
    SUBSCRIBE: success,
    SEEK: success,
    CLOSE_PRODUCER: success,
    CLOSE_CONSUMER: success,
  };
}

/** Builds a MESSAGE frame. `section` is the bytes after the command; see `sectionOf`. */
export function messageFrame(message: CommandBody<'MESSAGE'>, section: Buffer): Buffer {
  const command = encodeCommand('MESSAGE', message);
  const frame = Buffer.concat([command, section]);
  frame.writeUInt32BE(frame.length - 4, 0);
  return frame;
}

/** Returns the part of a SEND frame that a broker stores and delivers: checksum, metadata and payload. */
export function sectionOf(sendFrame: Buffer): Buffer {
  return decodeFrame(sendFrame.subarray(4)).payload;
}
