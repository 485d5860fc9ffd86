// Producer and consumer options on the embedded broker, and the checks at start.
import {
  Runtime,
  defineHandler,
  success,
  topic,
  type HandlerOptions,
  type ProducerOptions,
  type Transport,
} from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { pulsar } from 'pulsework/pulsar';
import { wire } from 'pulsework/wire';
import { expect, it, onTestFinished } from 'vitest';
import { SILENT } from '../support/pulsar-client/message-kit.js';

const serviceUrl = 'pulsar://127.0.0.1:6650';
const secrets = topic('secrets', { producer: { encryptWith: ['app'] } });

async function start(transport: Transport, options: HandlerOptions = {}): Promise<Runtime> {
  const handler = defineHandler({
    ...options,
    name: 'h',
    source: topic('in'),
    subscription: 's',
    handle: () => success(),
  });
  const runtime = await Runtime.start({ transport, handlers: [handler], logger: SILENT });
  onTestFinished(async () => {
    await runtime.drain();
  });
  return runtime;
}

it.each<[ProducerOptions, number[]]>([
  [{}, [0, 1, 2, 3]],
  [{ batching: true }, [0, 0, 0, 1]],
  [{ batching: { byKey: false, maxMessages: 2 } }, [0, 0, 1, 1]],
])('with the producer options %j, four messages are batched into the entry ids %j', async (producer, entries) => {
  const jobs = (await start(embedded())).publisher(topic('jobs', { producer }));
  const ids = await Promise.all(['a', 'a', 'a', 'b'].map((key) => jobs.publish(1, { key })));

  expect(ids.map(({ entryId }) => entryId)).toEqual(entries);
});

it('publishers with the same producer name and different compression can all publish to one topic', async () => {
  const runtime = await start(embedded());
  const publishing = (['lz4', 'zlib', 'lz4'] as const).map((compression) =>
    runtime.publisher(topic('jobs', { producer: { producerName: 'p', compression } })).publish(1),
  );

  expect((await Promise.all(publishing)).map(({ entryId }) => entryId)).toEqual([0, 1, 2]);
});

it.each<[string, () => Transport, HandlerOptions]>([
  ['"consumer.readCompacted" requires the type', embedded, { consumer: { readCompacted: true } }],
  [
    'do not overlap',
    embedded,
    {
      type: 'key-shared',
      consumer: {
        stickyRanges: [
          { start: 5, end: 9 },
          { start: 0, end: 5 },
        ],
      },
    },
  ],
  ['"priorityLevel" is not supported', () => pulsar({ serviceUrl }), { consumer: { priorityLevel: 1 } }],
  ['"encryptWith" is not supported', () => pulsar({ serviceUrl }), { publishes: [secrets] }],
  ['names the key "app"', () => wire({ serviceUrl }), { publishes: [secrets] }],
])('unsupported client options fail at start with: %s', async (problem, transport, options) => {
  const offline = Object.assign(transport(), {
    schemaOf: () => Promise.resolve(undefined),
    subscribe: () => Promise.reject(new Error('the check passed')),
  });

  await expect(start(offline, options)).rejects.toThrow(problem);
});

it('creating a publisher with encryptWith throws if the transport does not declare support for it', async () => {
  const transport = Object.defineProperty(embedded(), 'unsupportedOptions', { value: undefined });
  const runtime = await start(transport);

  expect(() => runtime.publisher(secrets)).toThrow('does not support "encryptWith"');
});

it('a fenced producer keeps failing and does not fence its successor', async () => {
  const transport = embedded();
  const log = topic('log', { producer: { accessMode: 'exclusive-with-fencing' } });
  const old = (await start(transport)).publisher(log);
  const successor = (await start(embedded({ broker: transport.broker }))).publisher(log);
  await old.publish(1);
  await successor.publish(2);

  await expect(old.publish(3)).rejects.toThrow('fenced');
  await expect(old.publish(3)).rejects.toThrow('fenced');
  await expect(successor.publish(4)).resolves.toMatchObject({ entryId: 2 });
});
