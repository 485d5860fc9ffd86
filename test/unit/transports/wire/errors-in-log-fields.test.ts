// `redact` applies to the fields of a log line, so the client keeps the text of an error out of the line's message.
import { inspect } from 'node:util';
import { expect, it, vi } from 'vitest';
import type { LogFields } from '../../../../src/ports/logger.js';
import type { RequestId } from '../../../../src/transports/wire/protocol/request-id.js';
import type { WireConsumerOptions } from '../../../../src/wire.js';
import { TOPIC, startClient } from '../../../support/fakes/scripted-consumer.js';
import { SocketClock, type Script } from '../../../support/fakes/wire-server.js';

type Peer = Parameters<NonNullable<Script['SUBSCRIBE']>>[1];

const SECRET = 'made-up-token';
const NOT_ALLOWED = 22;
/** Virtual time runs far ahead of the sockets, and no answer may be late for it. */
const PATIENT = { keepAliveMs: 10_000_000, requestTimeoutMs: 10_000_000, connectTimeoutMs: 10_000_000 };

function reject({ requestId }: { readonly requestId: RequestId }, peer: Peer): void {
  peer.send('ERROR', { requestId, error: NOT_ALLOWED, message: SECRET });
}

function listing(...names: readonly string[]): Script {
  const topics = names.map((name) => `persistent://public/default/${name}`);
  return {
    GET_TOPICS_OF_NAMESPACE: ({ requestId }, peer) =>
      peer.send('GET_TOPICS_OF_NAMESPACE_RESPONSE', { requestId, changed: true, topicsHash: names.join(), topics }),
  };
}

const pattern: WireConsumerOptions = { pattern: 'orders-.*', subscription: 's' };

it.each<[string, WireConsumerOptions, Script]>([
  ['partition discovery failed', { topics: [TOPIC], subscription: 's' }, { PARTITIONED_METADATA: reject }],
  ['could not be listed', pattern, { GET_TOPICS_OF_NAMESPACE: reject }],
  ['could not be subscribed to', pattern, { ...listing('orders-a'), SUBSCRIBE: reject }],
  ['partition lookup of', pattern, { ...listing('orders-a-partition-0'), PARTITIONED_METADATA: reject }],
])('the line "%s" has its error in a field', async (expected, options, failing) => {
  const lines: { readonly text: string; readonly fields: string }[] = [];
  const log = (text: string, fields?: LogFields): void => void lines.push({ text, fields: inspect(fields) });
  const logger = { debug: log, info: log, warn: log, error: log };
  const clock = new SocketClock();
  const answers: Script = {
    ...listing(),
    PARTITIONED_METADATA: ({ requestId }, peer) =>
      peer.send('PARTITIONED_METADATA_RESPONSE', { requestId, partitions: 2, response: 0 }),
  };
  const { client } = await startClient(answers, { clock, logger, operationTimeoutMs: 0, ...PATIENT });
  await client.subscribe(options);

  Object.assign(answers, failing);
  const findLine = () => lines.find(({ text }) => text.includes(expected));
  await vi.waitFor(
    () => {
      void clock.advanceBy(5_000);
      expect(findLine()).toBeDefined();
    },
    { timeout: 10_000, interval: 5 },
  );

  expect(lines.filter(({ text }) => text.includes(SECRET))).toEqual([]);
  expect(findLine()?.fields).toContain(SECRET);
});
