// The processes of one `recovery` measurement, with their broker and dependencies, and the count of their work.
import { pause } from '../../../bench/scale/load.js';
import type { EmbeddedBroker } from '../../../src/embedded.js';
import type { Clock, Plugin, Transport } from '../../../src/index.js';
import type { RunningApplication } from '../../../src/operations.js';
import { CrashableClock } from '../../../src/testing/faults/crashable-clock.js';
import { interceptMethods } from '../../../src/testing/faults/intercept-methods.js';
import type { Workflows } from '../../../src/workflow.js';
import { scattered } from '../../support/seeded.js';
import { Service, type Dependency } from './service.js';
import { INPUT_TOPIC, MAIN, type Build, type Caller, type Host, type SetUp } from './set-up.js';
import { SimulationClock } from './simulation-clock.js';
import { VirtualPostgres } from './virtual-postgres.js';

const ROUND_TRIPS_PER_PUBLISH = 5;
/** A store groups calls with timers up to this long, so they grow with the latencies. */
const MAX_GROUPING_MS = 50;
const CALLER_RETRY_MS = 1_000;
const KEY_COUNT = 500;
const TENANT_COUNT = 7;

export interface FleetOptions {
  readonly build: Build;
  readonly setUp: SetUp;
  /** Several workflow workers get a separate client. */
  readonly workers: number;
  /** The time of a database round trip. Longer latencies lower the capacity, and so the cost of a simulated second. */
  readonly scale: number;
  readonly postgresUrl: string;
  readonly seed: number;
}

interface Process {
  readonly clock: CrashableClock;
  readonly transport: Transport;
  readonly disk: Host['disk'];
  readonly application: Promise<RunningApplication>;
}

export class LoadedFleet implements Caller {
  readonly scale: number;
  readonly dependency: Dependency;
  readonly warnings = new Set<string>();
  /** Multiplies the rate of arrivals. */
  surge = 1;
  sent = 0;
  extraRuns = 0;
  deadLetters = 0;
  readonly #options: FleetOptions;
  readonly #clock: SimulationClock;
  readonly #random: () => number;
  readonly #broker: EmbeddedBroker;
  readonly #service: Service;
  readonly #database: VirtualPostgres | undefined;
  /** The last one makes the workflow calls. */
  readonly #processes: Process[] = [];
  readonly #runs = new Set<string>();
  readonly #settledIds = new Set<string | undefined>();
  readonly #openCalls = new Set<() => void>();
  #brokerOutage: Promise<void> | undefined;

  constructor(options: FleetOptions) {
    const { build, setUp, workers, scale, postgresUrl, seed } = options;
    const clock = new SimulationClock(Math.ceil(scale / 5));
    this.scale = scale;
    this.#options = options;
    this.#clock = clock;
    this.#random = scattered(seed);
    this.#broker = build.embedded({ clock }).broker;
    this.#service = new Service(clock, workers * (setUp.serviceSlotsPerWorker ?? Infinity));
    this.#database = setUp.kind === 'handler' ? undefined : new VirtualPostgres(postgresUrl, clock);
    this.dependency = this.#database ?? this.#service;
  }

  /** Starts the processes, runs `act` in virtual time, and kills them. */
  async run<T>(act: () => Promise<T>): Promise<T> {
    const { setUp, workers } = this.#options;
    const count = setUp.kind === 'workflow' && workers > 1 ? workers + 1 : workers;
    await this.#database?.open();
    try {
      return await this.#clock.run(async () => {
        for (let index = 0; index < count; index++) await this.#start(index);
        // Some stores open in the background.
        await this.sleep(1_000);
        await this.#database?.startDelays(this.scale);
        return act();
      }, this.#database);
    } finally {
      for (const process of this.#processes) this.#kill(process);
      await this.#database?.close();
    }
  }

  sleep(ms: number): Promise<void> {
    return pause(this.#clock, ms);
  }

  /** Sends one item without waiting for an answer. */
  send(): void {
    const { setUp } = this.#options;
    const id = `order-${this.sent++}`;
    if (setUp.send !== undefined) return void setUp.send(this, id);
    const key = Math.floor(this.#random() * KEY_COUNT);
    const properties = { id, tenant: String(key % TENANT_COUNT) };
    void this.#broker.publish(INPUT_TOPIC, { payload: Buffer.from(JSON.stringify(id)), key: String(key), properties });
  }

  call(act: (workflows: Workflows) => Promise<unknown>): Promise<void> {
    return new Promise((resolve) => {
      const attempt = (): void => {
        const { application, clock } = this.#processes.at(-1)!;
        if (!clock.hasCrashed) {
          application
            .then(({ workflows }) => act(workflows!))
            .then(end, () => clock.setTimer(CALLER_RETRY_MS, attempt));
        }
      };
      const end = (): void => {
        this.#openCalls.delete(attempt);
        resolve();
      };
      this.#openCalls.add(attempt);
      attempt();
    });
  }

  /** Workflows are counted in the database, because no hook reports an end whose commit lost its answer. */
  async countFinished(): Promise<number> {
    if (this.#options.setUp.kind !== 'workflow') return this.#settledIds.size;
    const sql = `SELECT count(*) FROM workflow WHERE name = '${MAIN}' AND status = 'completed'`;
    const [row] = await this.#database!.query(sql);
    return Math.min(Number(row?.['count']), this.sent - this.#openCalls.size);
  }

  /** With workflows, a read fails in the first worker and in the client. */
  async resetConnection(): Promise<void> {
    if (this.#options.setUp.kind !== 'workflow') {
      this.dependency.resetNextCall();
      return;
    }
    for (const { application } of new Set([this.#processes[0]!, this.#processes.at(-1)!])) {
      const { workflows } = await application;
      this.#database!.resetNextCall('unknown-order');
      const [read] = await Promise.allSettled([workflows!.describe(MAIN, 'unknown-order')]);
      if (read.status === 'fulfilled') throw new Error('the reset did not fail the read');
    }
  }

  /** Kills the first worker. Its callers repeat their calls once it is back. */
  async crashWorker(downMs: number): Promise<void> {
    this.#kill(this.#processes[0]!);
    await this.sleep(downMs);
    const starting = this.#start(0);
    if (this.#processes.length === 1) for (const attempt of this.#openCalls) attempt();
    await starting;
  }

  /** Holds the publishes of all processes, and then drops their connections. */
  restartBroker(downMs: number): Promise<void> {
    return (this.#brokerOutage = this.sleep(downMs).then(() => this.#broker.restart()));
  }

  #start(index: number): Promise<RunningApplication> {
    const { build, setUp, workers } = this.#options;
    const clock = new CrashableClock(this.#clock);
    const transport = this.#connectToBroker(clock);
    const disk = this.#processes[index]?.disk ?? new build.AttemptMemory();
    const warn = (message: string): void => {
      if (!clock.hasCrashed) this.warnings.add(message);
    };
    const config = {
      ...setUp.config(this.#createHost(clock, disk)),
      only: index < workers ? undefined : [],
      random: this.#random,
      plugins: [this.#createCounter()],
      logger: { debug() {}, info() {}, warn, error: warn, isEnabled: (level: string) => /warn|error/.test(level) },
    };
    const application = build.startApplication(config, transport);
    this.#processes[index] = { clock, transport, disk, application };
    return application;
  }

  #kill({ clock, transport, disk }: Process): void {
    clock.crash();
    disk.processDied();
    transport.destroy?.();
    this.#database?.disconnect(clock);
  }

  #createHost(clock: CrashableClock, disk: Host['disk']): Host {
    const { build, scale } = this.#options;
    const pool = this.#database?.createPool(clock);
    const storeClock: Clock = {
      now: () => clock.now(),
      elapsedMs: () => clock.elapsedMs(),
      nextTurn: (run) => clock.nextTurn(run),
      setTimer: (delayMs, run) => clock.setTimer(delayMs * (delayMs > MAX_GROUPING_MS ? 1 : scale), run),
    };
    return {
      build,
      scale,
      disk,
      storeOptions: () => ({ pool: pool!, schema: this.#database!.schema, clock: storeClock }),
      callService: (durationMs, signal) => this.#service.call(clock, durationMs, signal),
      countRun: (name) => {
        if (this.#runs.has(name)) this.extraRuns += 1;
        this.#runs.add(name);
      },
    };
  }

  #createCounter(): Plugin {
    return {
      name: 'counter',
      onSettled: ({ handler, settlement, properties }) => {
        const isDead = settlement === 'dead-letter';
        if (isDead) this.deadLetters += 1;
        if (isDead || (settlement === 'acknowledge' && handler === MAIN)) this.#settledIds.add(properties['id']);
      },
    };
  }

  #connectToBroker(clock: Clock): Transport {
    const broker = interceptMethods(this.#broker, (_method, call) => call(), { clock });
    const transport = this.#options.build.embedded({ broker });
    const publishMs = ROUND_TRIPS_PER_PUBLISH * (this.#database === undefined ? 1 : this.scale);
    const openPublisher = transport.publisher.bind(transport);
    transport.publisher = async (...request) => {
      const publisher = await openPublisher(...request);
      const send = publisher.publish.bind(publisher);
      const travel = (): Promise<void> => pause(clock, publishMs).then(() => this.#brokerOutage);
      publisher.publish = (...message) => travel().then(() => send(...message));
      return publisher;
    };
    return transport;
  }
}
