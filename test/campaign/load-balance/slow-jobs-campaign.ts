// `slow-jobs`: measures on a real broker how well workers share slow jobs, and how long a rolling deploy delays short ones.
// The handlers only wait, so all workers run in one process.
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { Runtime, defineHandler, minutes, success, topic } from '../../../src/index.js';
import { WireClient, wire, type WirePublisher } from '../../../src/wire.js';
import { sharedBroker, type SharedBroker } from '../../support/servers/real-pulsar/shared-broker.js';
import type { Campaign } from '../campaign.js';

const SLOW_JOBS = 400;
const SLOW_JOB_MS = 5_000;
/** Four workers with the default concurrency. */
const IDEAL_MS = (SLOW_JOBS * SLOW_JOB_MS) / (4 * 16);
const MAX_RATIO = 1.3;
const LONG_JOB_MS = 15_000;
const MAX_EXTRA_WAIT_MS = 2_000;

interface Job {
  readonly id: number;
  readonly ms: number;
  readonly sentMs: number;
}

/** One topic and its workers. */
class Fleet {
  readonly workers: Runtime[] = [];
  readonly runs: { readonly job: Job; readonly attempt: number; readonly waitedMs: number }[] = [];
  readonly #name = `slow-jobs-${randomUUID()}`;
  readonly #serviceUrl: string;
  readonly #client: WireClient;
  #publisher: Promise<WirePublisher> | undefined;
  #sent = 0;
  #finished = 0;

  constructor(serviceUrl: string) {
    this.#serviceUrl = serviceUrl;
    this.#client = new WireClient({ serviceUrl });
  }

  async addWorker(): Promise<void> {
    const handler = defineHandler({
      name: 'h',
      source: topic<Job>(this.#name),
      subscription: 's',
      handle: async ({ payload: job, attempt }) => {
        this.runs.push({ job, attempt, waitedMs: Date.now() - job.sentMs });
        if (job.ms > 0) await sleep(job.ms);
        this.#finished++;
        return success();
      },
    });
    const ignore = (): void => undefined;
    const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };
    this.workers.push(
      await Runtime.start({ transport: wire({ serviceUrl: this.#serviceUrl }), logger, handlers: [handler] }),
    );
  }

  /** Publishes one entry per job, or producer batches through a publisher of their own. */
  async send(count: number, ms: number, batching = false): Promise<void> {
    const publisher = await (batching
      ? this.#client.publisher(this.#name)
      : (this.#publisher ??= this.#client.publisher(this.#name, { batching: false })));
    const jobs = Array.from({ length: count }, (): Job => ({ id: this.#sent++, ms, sentMs: Date.now() }));
    await Promise.all(
      jobs.map((job) => publisher.publish({ payload: Buffer.from(JSON.stringify(job)), properties: {} })),
    );
  }

  async untilFinished(): Promise<void> {
    while (this.#finished < this.#sent) await sleep(20);
  }

  /** @returns the violations of settlement. */
  async close(): Promise<readonly string[]> {
    await Promise.all(this.workers.map((worker) => worker.drain()));
    await this.#client.close();
    const isSound = this.runs.length === this.#sent && this.runs.every(({ attempt }) => attempt === 1);
    return isSound ? [] : ['a job ran twice or used an attempt'];
  }
}

/** The time from the start of three new workers until all slow jobs have finished, as a multiple of the ideal. */
async function scaleOut(fleet: Fleet): Promise<number> {
  await fleet.addWorker();
  for (let round = 0; round < 3; round++) await fleet.send(3_000, 0, true);
  await fleet.untilFinished();
  await fleet.send(SLOW_JOBS, SLOW_JOB_MS);
  const startedMs = Date.now();
  await Promise.all([fleet.addWorker(), fleet.addWorker(), fleet.addWorker()]);
  await fleet.untilFinished();
  return (Date.now() - startedMs) / IDEAL_MS;
}

/** The longest wait of a short job before and during a rolling deploy of three workers. */
async function rollingDeploy(fleet: Fleet): Promise<readonly [number, number]> {
  for (let worker = 0; worker < 3; worker++) await fleet.addWorker();
  const longestWaitDuring = async (phase: Promise<unknown>): Promise<number> => {
    const first = fleet.runs.length;
    const ended = phase.then(() => true);
    while (!(await Promise.race([ended, sleep(50, false)]))) await fleet.send(1, 10);
    await fleet.untilFinished();
    return Math.max(...fleet.runs.slice(first).map(({ waitedMs }) => waitedMs));
  };
  const usualMs = await longestWaitDuring(sleep(5_000));
  await fleet.send(1, LONG_JOB_MS);
  const deploy = async (): Promise<void> => {
    const drains: Promise<unknown>[] = [];
    for (const old of [...fleet.workers]) {
      await fleet.addWorker();
      drains.push(old.drain());
      await sleep(1_000);
    }
    await Promise.all(drains);
  };
  return [usualMs, await longestWaitDuring(deploy())];
}

class SlowJobsCampaign implements Campaign {
  readonly name = 'slow-jobs';
  readonly says = `checks that new workers finish slow jobs within ${MAX_RATIO} times the ideal time, and that a deploy delays short jobs by at most 2 s`;
  readonly defaultRuns = 3;
  readonly runLimitMs = minutes(5);
  #broker: SharedBroker | undefined;
  readonly #figures: string[] = [];

  async setUp(): Promise<string | undefined> {
    this.#broker = await sharedBroker();
    return this.#broker.address === undefined ? this.#broker.origin : undefined;
  }

  async run(): Promise<readonly string[]> {
    const serviceUrl = this.#broker?.address?.serviceUrl ?? '';
    const scaling = new Fleet(serviceUrl);
    const deploying = new Fleet(serviceUrl);
    const ratio = await scaleOut(scaling);
    const violations = [...(await scaling.close())];
    const [usualMs, deployMs] = await rollingDeploy(deploying);
    violations.push(...(await deploying.close()));
    const figures = `${ratio.toFixed(2)} times the ideal; longest wait ${usualMs} ms, and ${deployMs} ms during the deploy`;
    this.#figures.push(figures);
    return ratio > MAX_RATIO || deployMs > usualMs + MAX_EXTRA_WAIT_MS ? [...violations, figures] : violations;
  }

  summary(): string {
    return this.#figures.join('; ');
  }

  async tearDown(): Promise<void> {
    await this.#broker?.release();
  }
}

export const slowJobsCampaign: Campaign = new SlowJobsCampaign();
