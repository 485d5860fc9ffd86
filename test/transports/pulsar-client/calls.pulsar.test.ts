// How the adapter calls the real addon: how often, and with which options.
import { Runtime, defineHandler, fixedBackoff, retry, success } from 'pulsework';
import { pulsar as pulsarTransport } from 'pulsework/pulsar';
import { expect } from 'vitest';
import {
  SILENT,
  message,
  numbers,
  publishAll,
  specOf,
  takeUntilQuiet,
} from '../../support/pulsar-client/message-kit.js';
import { recorded } from '../../support/pulsar-client/recorded-addon.js';
import { test } from '../../support/pulsar-client/addon-test.js';

test('the pulsar-client adapter has at most one native receive() pending, nacks nothing on aborted receives and passes its options (R2, R3, R9)', async ({
  module,
  pulsar,
}) => {
  const addon = recorded(module);
  const transport = pulsarTransport({ module: addon.module, serviceUrl: pulsar.serviceUrl });
  const topic = pulsar.newTopic();
  const subscription = await transport.subscribe(specOf(topic, { prefetch: 7 }));
  await publishAll(
    await transport.publisher(topic),
    numbers(20).map((text) => message(text)),
  );
  for (let i = 0; i < 20; i++) {
    await subscription.receive(AbortSignal.timeout(1));
  }
  await takeUntilQuiet(subscription);
  await transport.close();
  expect(addon.consumers.map(({ mostPending, nacked }) => [mostPending, nacked])).toEqual([[1, 0]]);
  const [consumer, producer] = addon.configs;
  expect(consumer).toEqual({
    topic,
    subscription: 's',
    subscriptionType: 'Shared',
    subscriptionInitialPosition: 'Earliest',
    receiverQueueSize: 7,
    consumerName: 'c',
    nAckRedeliverTimeoutMs: 102,
    ackTimeoutMs: 0,
    batchIndexAckEnabled: true,
    cryptoFailureAction: 'CONSUME',
    maxPendingChunkedMessage: 1_000,
  });
  expect(producer).toMatchObject({
    batchingEnabled: false,
    blockIfQueueFull: false,
    hashingScheme: 'JavaStringHash',
  });
});

test('a retry sends one nack on Shared and none on ordered Key_Shared (R4, R10)', async ({ module, pulsar }) => {
  const addon = recorded(module);
  for (const [type, asked] of [
    ['shared', 1],
    ['key-shared', 0],
  ] as const) {
    const transport = pulsarTransport({ module: addon.module, serviceUrl: pulsar.serviceUrl });
    const topic = pulsar.newTopic();
    let done: () => void = () => undefined;
    const isDone = new Promise<void>((resolve) => (done = resolve));
    const runtime = await Runtime.start({
      transport,
      logger: SILENT,
      handlers: [
        defineHandler({
          name: 'h',
          source: topic,
          subscription: 's',
          type,
          ...(type === 'key-shared' && { ordering: 'key' as const }),
          redelivery: { maxDeliveries: 5, backoff: fixedBackoff(50) },
          handle: ({ attempt }) => {
            if (attempt === 1) return retry();
            done();
            return success();
          },
        }),
      ],
    });
    await (await transport.publisher(topic)).publish(message('1', { key: 'k' }), 0);
    await isDone;
    await runtime.drain();
    expect(addon.consumers.at(-1)?.nacked, type).toBe(asked);
  }
});

test('a failing token supplier and a throwing logger do not crash the process (R11)', async ({ module, pulsar }) => {
  const lines: string[] = [];
  const logger = {
    ...SILENT,
    warn: (line: string) => {
      lines.push(line);
      throw new Error('this logger throws');
    },
  };
  const token = (): string => {
    throw new Error('no token today');
  };
  const transport = pulsarTransport({
    module,
    serviceUrl: pulsar.serviceUrl,
    logger,
    authentication: { method: 'token', token },
  });
  await (await transport.publisher(pulsar.newTopic())).publish(message('a'), 0);
  await transport.close();
  expect(lines).toContainEqual(expect.stringContaining('token supplier failed'));
});
