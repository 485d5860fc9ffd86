// `messages`: the memory of `pulsework find` and `pulsework replay` on a large topic.
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import type { FindResult, ReplayResult } from '../../../src/operations.js';
import { wire } from '../../../src/wire.js';
import { bundledProgram } from '../../support/process/bundled-program.js';
import { sharedBroker } from '../../support/servers/real-pulsar/shared-broker.js';
import { SharedPulsar } from '../../support/servers/real-pulsar/shared-pulsar.js';
import type { Campaign, Choices } from '../campaign.js';

const MAX_MEGABYTES = 250;
const PUBLISH_WINDOW = 2_000;

interface Measured<T> {
  readonly result: T;
  /** The sum of the numbers that the handler has received. */
  readonly sum: number;
  /** Peak resident memory. */
  readonly megabytes: number;
  readonly durationMs: number;
}

/** Leaves `count` acknowledged messages, which a second subscription retains. */
async function fill(pulsar: SharedPulsar, source: string, count: number): Promise<void> {
  const transport = wire({ serviceUrl: pulsar.serviceUrl });
  try {
    const publisher = await transport.publisher(source, { initialSubscription: 'retain', batching: true });
    const pending: Promise<unknown>[] = [];
    for (let n = 0; n < count; n++) {
      const payload = Buffer.from(JSON.stringify({ n, note: 'x'.repeat(200) }));
      pending.push(publisher.publish({ payload, key: `doc-${n}`, properties: {} }, publisher.nextSequenceId()));
      if (pending.length === PUBLISH_WINDOW || n === count - 1) await Promise.all(pending.splice(0));
    }
    await transport.client.subscribe({ topics: [source], subscription: 'index', initialPosition: 'latest' });
  } finally {
    await transport.close();
  }
}

class MessagesCampaign implements Campaign {
  readonly name = 'messages';
  readonly says = 'find and replay read every message of a large topic within 250 MB';
  readonly defaultRuns = 1;
  readonly runLimitMs = 3_600_000;
  readonly choices = { messages: ['1000000', '100000', '2000'] };
  readonly #figures: string[] = [];
  #broker: Awaited<ReturnType<typeof sharedBroker>> | undefined;

  async setUp(): Promise<string | undefined> {
    this.#broker = await sharedBroker();
    return this.#broker.cannotStart;
  }

  async run(_seed: number, _minutes: number, choices: Choices): Promise<readonly string[]> {
    const address = this.#broker?.address;
    if (address === undefined) throw new Error('the campaign has no broker; call setUp first');
    const count = Number(choices['messages']);
    const pulsar = new SharedPulsar(address);
    const source = pulsar.newTopic('messages');
    const program = await bundledProgram('test/campaign/messages/operator.ts');
    const violations: string[] = [];
    const measure = async <T>(...command: string[]): Promise<Measured<T>> => {
      const args = [...program, pulsar.serviceUrl, address.adminUrl, source, ...command];
      const measured = JSON.parse((await promisify(execFile)(process.execPath, args)).stdout) as Measured<T>;
      const figure = `${command[0]}: ${measured.megabytes.toFixed(0)} MB, ${(measured.durationMs / 1_000).toFixed(1)} s`;
      this.#figures.push(figure);
      if (measured.megabytes >= MAX_MEGABYTES) violations.push(figure);
      return measured;
    };
    try {
      await fill(pulsar, source, count);
      // Both mostly wait for the broker, and each process has its own peak.
      const [found, { result, sum }] = await Promise.all([
        measure<FindResult>('find', `doc-${count - 1}`),
        measure<ReplayResult>(...'replay --handler index --since 1h --again --yes'.split(' ')),
      ]);
      const { scanned, messages } = found.result;
      if (scanned !== count || messages.length !== 1) violations.push(`find matched ${messages.length} of ${scanned}`);
      if (result.completed !== count || sum !== (count * (count - 1)) / 2) {
        violations.push(`replay completed ${result.completed} messages, whose numbers add up to ${sum}`);
      }
      return violations;
    } finally {
      await pulsar.admin.deleteTopic(source);
    }
  }

  summary(): string {
    return this.#figures.join('; ');
  }

  async tearDown(): Promise<void> {
    await this.#broker?.release();
  }
}

export const messagesCampaign: Campaign = new MessagesCampaign();
