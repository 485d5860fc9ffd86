// Some log lines of the client end in the message of an error, to which the `redact` options of a runtime apply.
import { inspect } from 'node:util';
import { Runtime, defineHandler, success } from 'pulsework';
import { wire } from 'pulsework/wire';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { LogFields } from '../../../../../../src/ports/logger.js';
import type { RequestId } from '../../../../../../src/pulsar/client/protocol/request-id.js';
import type { WireConsumerOptions } from '../../../../../../src/wire.js';
import { TOPIC } from '../../../../../support/fakes/scripted-consumer.js';
import { SocketClock, WireServer, type Script } from '../../../../../support/fakes/wire-server.js';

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

describe.each<[string, WireConsumerOptions, Script]>([
  ['partition discovery failed', { topics: [TOPIC], subscription: 's' }, { PARTITIONED_METADATA: reject }],
  ['could not be listed', pattern, { GET_TOPICS_OF_NAMESPACE: reject }],
  ['could not be subscribed to', pattern, { ...listing('orders-a'), SUBSCRIBE: reject }],
  ['partition lookup of', pattern, { ...listing('orders-a-partition-0'), PARTITIONED_METADATA: reject }],
])('the line "%s"', (expected, options, failing) => {
  async function logUntilLine(redact: readonly RegExp[] | undefined) {
    const lines: { readonly text: string; readonly fields: string }[] = [];
    const log = (text: string, fields?: LogFields): void => void lines.push({ text, fields: inspect(fields) });
    const logger = { debug: log, info: log, warn: log, error: log };
    const clock = new SocketClock();
    const answers: Script = {
      ...listing(),
      PARTITIONED_METADATA: ({ requestId }, peer) =>
        peer.send('PARTITIONED_METADATA_RESPONSE', { requestId, partitions: 2, response: 0 }),
    };
    const server = await WireServer.start(answers);
    onTestFinished(() => server.close());
    const transport = wire({ serviceUrl: server.url, clock, random: () => 0.5, operationTimeoutMs: 0, ...PATIENT });
    const handler = defineHandler({ name: 'idle', source: 'idle', subscription: 's', redact, handle: () => success() });
    const runtime = await Runtime.start({ transport, clock, logger, handlers: [handler] });
    onTestFinished(async () => {
      await runtime.close();
    });
    await transport.client.subscribe(options);

    Object.assign(answers, failing);
    const findLine = () => lines.find(({ text }) => text.includes(expected));
    await vi.waitFor(
      () => {
        void clock.advanceBy(5_000);
        expect(findLine()).toBeDefined();
      },
      { timeout: 10_000, interval: 5 },
    );
    return { lines, text: findLine()?.text };
  }

  it('ends in its cause', async () => {
    const { text } = await logUntilLine(undefined);

    expect(text).toContain(SECRET);
  });

  it('hides the text that `redact` lists', async () => {
    const { lines, text } = await logUntilLine([new RegExp(SECRET)]);

    expect(text).toContain('[redacted]');
    expect(JSON.stringify(lines)).not.toContain(SECRET);
  });
});
