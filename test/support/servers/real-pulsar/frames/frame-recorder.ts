// A proxy that records the frames which a client sends. It rewrites lookups, so that the client stays on the proxy.
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { FrameReader } from '../../../../../src/pulsar/client/protocol/frame-reader.js';
import { decodeFrame, encodeCommand } from '../../../../../src/pulsar/client/protocol/frames.js';

const MAX_FRAME_BYTES = 1024 * 1024;

export async function startFrameRecorder(brokerUrl: string) {
  const { hostname, port } = new URL(brokerUrl);
  const server = createServer({ noDelay: true }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const serviceUrl = `pulsar://127.0.0.1:${(server.address() as AddressInfo).port}`;
  /** Without their size prefix. */
  const frames: Buffer[] = [];
  const sockets: Socket[] = [];
  let isDown = false;
  server.on('connection', (client) => {
    if (isDown) return void client.destroy();
    const broker = connect({ host: hostname, port: Number(port), noDelay: true });
    sockets.push(client, broker);
    const sent = new FrameReader(MAX_FRAME_BYTES, (frame) => frames.push(Buffer.from(frame)));
    const answered = new FrameReader(MAX_FRAME_BYTES, (frame) => client.write(redirect(frame, serviceUrl)));
    client.on('data', (bytes: Buffer) => sent.push(bytes)).on('error', () => broker.destroy());
    broker.on('data', (bytes: Buffer) => answered.push(bytes)).on('error', () => client.destroy());
    client.pipe(broker);
  });
  async function close(): Promise<void> {
    for (const socket of sockets) socket.destroy();
    await once(server.close(), 'close');
  }
  /** Drops every connection until the result is called. */
  function disconnect(): () => void {
    isDown = true;
    for (const socket of sockets) socket.destroy();
    return () => void (isDown = false);
  }
  return { serviceUrl, frames, close, disconnect };
}

function redirect(frame: Buffer, brokerServiceUrl: string): Buffer {
  const { command } = decodeFrame(frame);
  if (command?.name === 'LOOKUP_RESPONSE') {
    return encodeCommand('LOOKUP_RESPONSE', { ...command.body, brokerServiceUrl, proxyThroughServiceUrl: false });
  }
  const size = Buffer.alloc(4);
  size.writeUInt32BE(frame.length);
  return Buffer.concat([size, frame]);
}
