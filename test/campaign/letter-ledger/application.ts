// Three handlers whose dead letter topics may be shared, partitioned and encrypted, with a worker that can be redeployed.
import { generateKeyPairSync } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { Runtime, consoleLogger, defineHandler, poison, success, systemClock, topic, type Delivery } from 'pulsework';
import { EmbeddedBroker } from 'pulsework/embedded';
import type { PulseworkConfig } from 'pulsework/operations';
import { wire } from 'pulsework/wire';
import { serveBroker, type BrokerServer } from '../../../src/pulsar/server/broker-server.js';
import { runCli, type CliResult } from '../../support/fixtures/run-cli.js';

const WAIT_LIMIT_MS = 20_000;
const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
const encryptionKeys = { app: privateKey.export({ type: 'pkcs1', format: 'pem' }) };

interface HandlerSettings {
  name: string;
  subscription: string;
  readonly source: string;
  readonly deadLetterTopic: string;
  readonly deadLetterSubscription: string;
  readonly retryTopic: boolean;
}

export class Application {
  readonly handlers: readonly HandlerSettings[];
  /** Each successful run, as the index of the handler and the number of the message. */
  readonly handled: { readonly handler: number; readonly n: number }[] = [];
  readonly #broker: EmbeddedBroker = new EmbeddedBroker({ clock: systemClock });
  #server: BrokerServer | undefined;
  #worker: Runtime | undefined;
  #deadLetteredCount = 0;

  constructor(random: () => number) {
    this.#broker.createPartitionedTopic('meters', 3);
    for (const name of ['failed', 'other']) if (random() < 0.6) this.#broker.createPartitionedTopic(name, 3);
    this.handlers = ['orders', 'events', 'meters-partition-2'].map((source, index) => ({
      name: `handler-${index}`,
      subscription: `subscription-${index}`,
      source,
      deadLetterTopic: random() < 0.75 ? 'failed' : 'other',
      deadLetterSubscription: `subscription-${random() < 0.2 ? 0 : index}`,
      retryTopic: index === 1 && random() < 0.5,
    }));
  }

  /** Starts a worker with the current settings, in place of the previous one. */
  async deploy(): Promise<void> {
    await this.#worker?.drain();
    this.#server ??= await serveBroker(this.#broker);
    this.#worker = await Runtime.start({
      transport: wire({ serviceUrl: this.#server.serviceUrl, encryptionKeys }),
      handlers: this.#definitions(),
      plugins: [{ name: 'count', onDeadLettered: () => void (this.#deadLetteredCount += 1) }],
      logger: consoleLogger({ level: 'silent' }),
    });
  }

  /** Publishes a message, and waits for its dead letter. */
  async fail(handler: number, n: number, key: string | undefined, isEncrypted: boolean): Promise<void> {
    const expected = this.#deadLetteredCount + 1;
    const transport = wire({ serviceUrl: this.#server?.serviceUrl ?? '', encryptionKeys });
    const { name } = topic(this.handlers[handler]?.source ?? '');
    const publisher = await transport.publisher(name, isEncrypted ? { encryptWith: ['app'] } : {});
    await publisher.publish(
      { payload: Buffer.from(`{"n":${n}}`), key, properties: { n: String(n) } },
      publisher.nextSequenceId(),
    );
    await transport.close();
    if (!(await waitFor(() => this.#deadLetteredCount >= expected))) throw new Error(`message ${n} did not fail`);
  }

  command(args: readonly string[], { hasKey = true, stdin = '' } = {}): Promise<CliResult> {
    const config: PulseworkConfig = { handlers: this.#definitions(), connection: hasKey ? { encryptionKeys } : {} };
    return runCli(['dead-letters', ...args], { config, stdin, env: { PULSAR_URL: this.#server?.serviceUrl ?? '' } });
  }

  async close(): Promise<void> {
    await this.#worker?.close();
    await this.#server?.close();
    await this.#broker.close();
  }

  #definitions(): ReturnType<typeof defineHandler>[] {
    return this.handlers.map((settings, handler) =>
      defineHandler({
        ...settings,
        initialPosition: 'latest',
        handle: ({ properties }: Delivery) => {
          if (properties['pulsework-redrives'] === undefined) return poison('not fixed yet');
          this.handled.push({ handler, n: Number(properties['n']) });
          return success();
        },
      }),
    );
  }
}

/** Returns false if the condition is not met in time. */
export async function waitFor(isMet: () => boolean): Promise<boolean> {
  const endMs = systemClock.elapsedMs() + WAIT_LIMIT_MS;
  while (!isMet() && systemClock.elapsedMs() < endMs) await sleep(2);
  return isMet();
}
