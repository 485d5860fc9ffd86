// Operations that the wire client and the Java client both perform. FrameScenarios.java has the same ones.
import { fileURLToPath } from 'node:url';
import type { WireClient, WireConsumerOptions, WireReaderOptions } from '../../../../../src/wire.js';
import { clientPrograms } from '../artifacts.js';
import { runTool } from '../processes.js';

type PublisherOptions = Parameters<WireClient['publisher']>[1];

const BATCH = { maxMessages: 3, maxDelayMs: 60_000 };
const path = (relative: string): string => fileURLToPath(new URL(relative, import.meta.url));

/** @param args the name, service URL and topic of each scenario. */
export async function runJavaScenarios(args: readonly string[]): Promise<void> {
  const classPath = await clientPrograms(path('.'));
  const flags = [
    '-Xmx128m',
    '-XX:+UseSerialGC',
    '-XX:TieredStopAtLevel=1',
    `-Dlog4j.configurationFile=${path('../log4j2-peer.xml')}`,
  ];
  await runTool('java', [...flags, '-cp', classPath, 'FrameScenarios', ...args], { limitMs: 150_000 });
}

export class ScenarioClient {
  readonly #client: WireClient;
  readonly #topic: string;

  constructor(client: WireClient, topic: string) {
    this.#client = client;
    this.#topic = topic;
  }

  async publish(options: PublisherOptions, ...messages: readonly object[]) {
    const publisher = await this.#client.publisher(this.#topic, { producerName: 'p', batching: false, ...options });
    const ids = await Promise.all(
      messages.map((fields, at) => publisher.publish({ payload: null, properties: {}, ...fields }, at)),
    );
    await publisher.close();
    return ids.at(-1)!;
  }

  /** Publishes a value, an empty value and a tombstone. */
  publishThree(options?: PublisherOptions) {
    const first = { key: 'k', properties: { a: 'b' }, eventTimeMs: 7, payload: Buffer.of(1) };
    return this.publish(options, first, { key: 'k', payload: Buffer.of() }, { key: 'k' });
  }

  async subscribe(options: Partial<WireConsumerOptions>) {
    const consumer = await this.#client.subscribe({
      topics: [this.#topic],
      subscription: 's',
      consumerName: 'c',
      ...options,
    });
    return { consumer, next: async () => (await consumer.receive(AbortSignal.timeout(60_000)))!.id };
  }

  async read(options: Omit<WireReaderOptions, 'topic'>) {
    await (await this.#client.reader({ topic: this.#topic, readerName: 'c', ...options })).hasMessageAvailable();
  }
}

export const SCENARIOS: Readonly<Record<string, (client: ScenarioClient) => Promise<unknown>>> = {
  single: (client) => client.publishThree(),
  batch: (client) => client.publishThree({ batching: BATCH }),
  keyBatch: (client) => client.publishThree({ batching: { ...BATCH, byKey: true } }),
  options: (client) =>
    client.publish(
      { accessMode: 'exclusive', properties: { a: 'b' }, replicationClusters: ['x'] },
      { key: Buffer.of(1), orderingKey: Buffer.of(2), deliverAtMs: 5_000, payload: Buffer.of(0) },
    ),
  compression: (client) => client.publish({ compression: 'zlib' }, { payload: Buffer.alloc(10_000) }),
  chunks: (client) => client.publish({ chunking: true, maxChunkBytes: 1_024 }, { payload: Buffer.alloc(2_500) }),
  schema: (client) => client.publish({ schema: { type: 'string' } }, { payload: Buffer.from('a') }),
  async shared(client) {
    await client.publishThree();
    const { consumer, next } = await client.subscribe({
      type: 'shared',
      priorityLevel: 1,
      properties: { a: 'b' },
      subscriptionProperties: { c: 'd' },
    });
    await consumer.acknowledge([await next()]);
    await consumer.redeliver([await next()]);
  },
  async keyShared(client) {
    await client.publishThree({ batching: BATCH });
    const { consumer, next } = await client.subscribe({
      type: 'key-shared',
      stickyRanges: [{ start: 0, end: 65_535 }],
    });
    for (let count = 0; count < 3; count++) await consumer.acknowledge([await next()]);
  },
  async failover(client) {
    await client.publishThree();
    const { consumer, next } = await client.subscribe({ type: 'failover' });
    await consumer.acknowledgeCumulative(await next());
    await consumer.lastMessageIds();
  },
  async seekToId(client) {
    const last = await client.publishThree({ batching: BATCH });
    await (await client.subscribe({ type: 'exclusive' })).consumer.seek(last);
  },
  async seekToTime(client) {
    await client.publishThree();
    await (await client.subscribe({ type: 'exclusive' })).consumer.seek(new Date(5_000));
  },
  latestReader: (client) => client.read({ start: 'latest' }),
  compactedReader: (client) => client.read({ start: 'earliest', readCompacted: true }),
  idReader: async (client) => client.read({ start: await client.publishThree() }),
};
