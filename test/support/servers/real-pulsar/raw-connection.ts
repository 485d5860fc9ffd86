// A connection that sends arbitrary commands, including invalid ones, to test broker behaviour that the client relies
// on.
import { connect, type Socket } from 'node:net';
import type { Command, CommandBody, CommandName } from '../../../../src/pulsar/client/protocol/commands.js';
import { FrameReader } from '../../../../src/pulsar/client/protocol/frame-reader.js';
import { decodeFrame, encodeCommand } from '../../../../src/pulsar/client/protocol/frames.js';
import type { RequestId } from '../../../../src/pulsar/client/protocol/request-id.js';

const MAX_FRAME_BYTES = 10_000_000;

export class RawConnection {
  /** All received commands, in order. */
  readonly received: Command[] = [];
  /** Resolves when the broker closes it. */
  readonly closed: Promise<void>;
  readonly #socket: Socket;
  #waiting: (() => void)[] = [];

  private constructor(socket: Socket) {
    this.#socket = socket;
    this.closed = new Promise((resolve) => socket.on('close', () => resolve()));
    socket.on('error', () => undefined);
    const reader = new FrameReader(MAX_FRAME_BYTES, (frame) => this.#arrived(decodeFrame(frame).command));
    socket.on('data', (chunk: Buffer) => reader.push(chunk));
  }

  /** @param connects whether CONNECT is sent and answered first. */
  static async open(serviceUrl: string, connects = true): Promise<RawConnection> {
    const { hostname, port } = new URL(serviceUrl);
    const socket = connect(Number(port), hostname);
    await new Promise<void>((resolve, reject) => socket.once('connect', resolve).once('error', reject));
    const connection = new RawConnection(socket);
    if (connects) {
      connection.send('CONNECT', { clientVersion: 'raw', protocolVersion: 20 });
      await connection.next('CONNECTED');
    }
    return connection;
  }

  send<N extends CommandName>(name: N, body: CommandBody<N>): void {
    this.raw(encodeCommand(name, body));
  }

  raw(bytes: Buffer): void {
    this.#socket.write(bytes);
  }

  /** Sends a request and returns its response. */
  async ask<N extends CommandName>(
    name: N,
    body: CommandBody<N> & { readonly requestId: RequestId },
  ): Promise<Command> {
    this.send(name, body);
    return this.#first((command) => (command.body as { requestId?: RequestId }).requestId === body.requestId);
  }

  /** The `count`-th command of that name. */
  async next<N extends CommandName>(name: N, count = 1): Promise<CommandBody<N>> {
    return (await this.#first((command) => command.name === name, count)).body as CommandBody<N>;
  }

  close(): void {
    this.#socket.destroy();
  }

  async #first(matches: (command: Command) => boolean, count = 1): Promise<Command> {
    for (;;) {
      const found = this.received.filter(matches)[count - 1];
      if (found !== undefined) return found;
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
  }

  #arrived(command: Command | undefined): void {
    if (command === undefined) return;
    this.received.push(command);
    // The broker drops a connection that ignores pings when another client wants to take its place.
    if (command.name === 'PING') this.send('PONG', {});
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}
