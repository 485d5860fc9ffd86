// A fake official client whose calls finish when the test decides, for races that a real client cannot reproduce on
// demand.
import type {
  OfficialClient,
  OfficialConsumer,
  OfficialConsumerConfig,
  OfficialMessage,
  OfficialMessageId,
  OfficialModule,
  OfficialProducer,
} from '../../../src/pulsar/official/official-client.js';
import { ScriptedId } from './scripted-id.js';

interface Call<T> {
  readonly resolve: (value: T) => void;
  readonly reject: (error: Error) => void;
}

/** The calls of one method. Each stays pending until the test settles it. */
class Calls<T> {
  readonly open: Call<T>[] = [];
  #answers = false;

  made(): Promise<T> {
    if (this.#answers) return Promise.resolve(null as T);
    return new Promise((resolve, reject) => this.open.push({ resolve, reject }));
  }

  /** Resolves the pending calls, and makes later calls resolve at once. */
  answerAll(): void {
    this.#answers = true;
    for (const { resolve } of this.open) resolve(null as T);
  }
}

/** The message `text` in entry `entryId` of ledger 1. */
export function arrival(entryId: number, text: string, redeliveryCount = 0, batchIndex = -1): OfficialMessage {
  const id = new ScriptedId({ entryId, batchIndex });
  return {
    getTopicName: () => '',
    getProperties: () => [],
    getData: () => Buffer.from(text),
    getMessageId: () => id,
    getPublishTimestamp: () => 1,
    getEventTimestamp: () => 0,
    getRedeliveryCount: () => redeliveryCount,
    getPartitionKey: () => '',
    getOrderingKey: () => '',
    getProducerName: () => '',
  };
}

export class ScriptedConsumer implements OfficialConsumer {
  readonly config: OfficialConsumerConfig;
  readonly receives = new Calls<OfficialMessage>();
  readonly seeks = new Calls<unknown>();
  readonly closes = new Calls<unknown>();
  readonly acknowledged: string[] = [];
  readonly nacked: string[] = [];
  connected = true;
  /** Whether a pending `receive()` outlasts `close()`. In the addon it can, briefly. */
  keepsReceives = false;

  constructor(config: OfficialConsumerConfig) {
    this.config = config;
  }

  /** Resolves the pending `receive()`, and waits for one turn of the event loop. */
  async deliver(entryId: number, text: string, redeliveryCount = 0, batchIndex = -1): Promise<void> {
    this.receives.open.shift()?.resolve(arrival(entryId, text, redeliveryCount, batchIndex));
    await turn();
  }

  receive(): Promise<OfficialMessage> {
    return this.receives.made();
  }

  async acknowledgeId(id: OfficialMessageId): Promise<unknown> {
    this.acknowledged.push(String(id));
    return null;
  }

  async acknowledgeCumulativeId(): Promise<unknown> {
    return null;
  }

  negativeAcknowledgeId(id: OfficialMessageId): void {
    this.nacked.push(String(id));
  }

  seek(): Promise<unknown> {
    return this.seeks.made();
  }

  seekTimestamp(): Promise<unknown> {
    return this.seeks.made();
  }

  isConnected(): boolean {
    return this.connected;
  }

  async close(): Promise<void> {
    await this.closes.made();
    if (this.keepsReceives) return;
    for (const { reject } of this.receives.open.splice(0)) {
      reject(new Error('Failed to receive message: AlreadyClosed'));
    }
  }
}

export class ScriptedProducer implements OfficialProducer {
  readonly sends = new Calls<OfficialMessageId>();
  readonly flushes = new Calls<unknown>();
  readonly closes = new Calls<unknown>();
  /** Thrown by the next `send`, at once. */
  throwsNext: Error | undefined;

  send(): Promise<OfficialMessageId> {
    const error = this.throwsNext;
    this.throwsNext = undefined;
    if (error !== undefined) throw error;
    return this.sends.made();
  }

  flush(): Promise<unknown> {
    return this.flushes.made();
  }

  close(): Promise<unknown> {
    return this.closes.made();
  }
}

export class ScriptedClient implements OfficialClient {
  readonly consumers: ScriptedConsumer[] = [];
  readonly producers: ScriptedProducer[] = [];
  readonly closes = new Calls<unknown>();
  constructed = false;
  /** `subscribe` and `createProducer` wait for this promise. */
  opens: Promise<unknown> = Promise.resolve();

  /** Resolves every `close` and `flush` of the client and its current consumers and producers. */
  finishCloses(): void {
    const made = [this, ...this.consumers, ...this.producers];
    for (const calls of [...made.map(({ closes }) => closes), ...this.producers.map(({ flushes }) => flushes)]) {
      calls.answerAll();
    }
  }

  async subscribe(config: OfficialConsumerConfig): Promise<OfficialConsumer> {
    // The search for leftover retries, whose errors the runtime ignores.
    if ('topicsPattern' in config) throw new Error('Failed to create consumer: AuthorizationError');
    await this.opens;
    const consumer = new ScriptedConsumer(config);
    this.consumers.push(consumer);
    return consumer;
  }

  async createProducer(): Promise<OfficialProducer> {
    await this.opens;
    const producer = new ScriptedProducer();
    this.producers.push(producer);
    return producer;
  }

  async getPartitionsForTopic(topic: string): Promise<string[]> {
    return [topic];
  }

  close(): Promise<unknown> {
    return this.closes.made();
  }
}

/** A module whose `new Client(...)` is `client`. */
export function moduleWithClient(client: ScriptedClient): OfficialModule {
  function Client(): ScriptedClient {
    client.constructed = true;
    return client;
  }
  Client.prototype = ScriptedClient.prototype;
  Client.setLogHandler = (): void => undefined;
  return {
    Client: Client as unknown as OfficialModule['Client'],
    // The transport sets one log handler for each such class, and test files share their modules.
    MessageId: class extends ScriptedId {},
    AuthenticationToken: Object,
    AuthenticationTls: Object,
    AuthenticationBasic: Object,
    AuthenticationOauth2: Object,
  };
}

/** Waits for one turn of the event loop, so that pending promise callbacks run. */
export function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
