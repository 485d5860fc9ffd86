// When buffered frames reach the socket.
import type { Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import { FakeClock } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { SocketWriter } from '../../../../../src/pulsar/client/network/socket-writer.js';
import { DEFAULT_BATCHING } from '../../../../../src/pulsar/client/producer/publisher-options.js';

it('a small frame waits for the end of the turn, but a nearly full producer batch does not', () => {
  const socket = new PassThrough({ highWaterMark: 2 * DEFAULT_BATCHING.maxBytes });
  const writer = new SocketWriter(socket as unknown as Socket, new FakeClock());
  const batch = Buffer.alloc(DEFAULT_BATCHING.maxBytes - 1_000);

  writer.write(Buffer.alloc(20));
  expect(socket.readableLength).toBe(0);

  writer.write(batch);
  expect(socket.readableLength).toBe(20 + batch.length);
});
