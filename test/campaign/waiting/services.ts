// Two services with metrics: one is behind in three ways, and the other only has work that could not have run yet.
import { setTimeout as sleep } from 'node:timers/promises';
import { PrometheusExporter, PrometheusSerializer } from '@opentelemetry/exporter-prometheus';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import pg from 'pg';
import { z } from 'zod';
import {
  consoleLogger,
  days,
  defineHandler,
  retryAfter,
  seconds,
  success,
  topic,
  type HandlerOptions,
  type Outcome,
} from '../../../src/index.js';
import { startApplication, type PulseworkConfig } from '../../../src/operations.js';
import { openTelemetry } from '../../../src/otel.js';
import { healthEndpoint } from '../../../src/plugins.js';
import { postgresWorkflowStore } from '../../../src/postgres.js';
import { wire } from '../../../src/wire.js';
import { defineWorkflow, type ExtendedFlow } from '../../../src/workflow.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import type { Place } from './servers.js';

/** Longer than the shortened threshold of the alerts. */
export const BACKOFF_MS = seconds(50);

type Worker = Awaited<ReturnType<typeof startApplication>>;
type Code = Pick<PulseworkConfig, 'handlers'> &
  Pick<NonNullable<PulseworkConfig['workflows']>, 'definitions' | 'concurrency'>;

const handler = (name: string, handle: () => Outcome | Promise<Outcome>, options: HandlerOptions = {}) =>
  defineHandler({ name, source: name, subscription: 'app', concurrency: 2, ...options, handle });
const workflow = (name: string, run: (flow: ExtendedFlow) => Promise<unknown>, limits?: { concurrency: number }) =>
  defineWorkflow({ name, version: 1, input: z.null(), limits, run: (flow) => run(flow) });
const succeedAfter = (ms: number) => () => sleep(ms, success());
const fail = () => retryAfter(BACKOFF_MS, 'try later');

export const BEHIND: Code = {
  handlers: [handler('burst', succeedAfter(100)), handler('slow', succeedAfter(seconds(4)))],
  definitions: [workflow('export', (flow) => flow.step('write', () => sleep(seconds(5))))],
  concurrency: 1,
};

export const CALM: Code = {
  handlers: [
    handler('steady', succeedAfter(100)),
    handler('delayed', succeedAfter(seconds(1))),
    handler('retry-topic', fail, { retryTopic: true }),
    handler('nacked', fail),
    handler('ordered', fail, { type: 'key-shared', ordering: 'key' }),
    handler('paused', succeedAfter(100)),
  ],
  definitions: [
    workflow('sleeper', (flow) => flow.sleep('short', BACKOFF_MS).then(() => flow.sleep('long', days(1)))),
    workflow('limited', (flow) => flow.sleep('long', days(1)), { concurrency: 1 }),
    workflow('held', (flow) => flow.sleep('short', seconds(20))),
  ],
};

export class Service {
  readonly #place: Place;
  readonly #code: Code;
  readonly #pool: pg.Pool;
  /** By the port of their metrics. */
  readonly #workers = new Map<number, Worker>();

  constructor(place: Place, code: Code) {
    this.#place = place;
    this.#code = code;
    this.#pool = new pg.Pool({ connectionString: place.postgresUrl });
  }

  get #config(): PulseworkConfig {
    const { handlers, ...workflows } = this.#code;
    const { namespace, schema } = this.#place;
    const store = postgresWorkflowStore({ pool: this.#pool, schema });
    return {
      namespace,
      handlers,
      workflows: { ...workflows, store },
      status: true,
      logger: consoleLogger({ level: 'silent' }),
    };
  }

  get #anyWorker(): Worker {
    return [...this.#workers.values()][0]!;
  }

  /** Drains the worker that has the port, if there is one. */
  async deploy(port: number): Promise<void> {
    const previous = this.#workers.get(port);
    this.#workers.delete(port);
    await previous?.runtime.drain();
    const exporter = new PrometheusExporter({ preventServerStart: true });
    const telemetry = openTelemetry({ meterProvider: new MeterProvider({ readers: [exporter] }) });
    const metrics = async () => new PrometheusSerializer().serialize((await exporter.collect()).resourceMetrics);
    const config = { ...this.#config, telemetry, plugins: [healthEndpoint({ host: '127.0.0.1', port, metrics })] };
    this.#workers.set(port, await startApplication(config, wire({ serviceUrl: this.#place.env.PULSAR_URL })));
  }

  async publish(name: string, count: number, optionsOf: (n: number) => object = () => ({})): Promise<void> {
    const publisher = this.#anyWorker.runtime.publisher(topic<number>(name));
    await Promise.all(Array.from({ length: count }, (_, n) => publisher.publish(n, optionsOf(n))));
  }

  async start(name: string, count: number): Promise<void> {
    for (let n = 0; n < count; n++) await this.#anyWorker.workflows!.start(name, { id: String(n), input: null });
  }

  async command(line: string): Promise<string> {
    const { code, stdout, stderr } = await runCli(line.split(' '), { env: this.#place.env, config: this.#config });
    if (code !== 0) throw new Error(`"${line}" ended with ${code}: ${stdout}${stderr}`);
    return stdout;
  }

  async close(): Promise<void> {
    await Promise.all([...this.#workers.values()].map(({ runtime }) => runtime.close()));
    await this.#pool.end();
  }
}
