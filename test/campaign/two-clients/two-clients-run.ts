// One run of the `two-clients` campaign: steady traffic through unloads, cut connections, pauses and resumes.
import { spawn, type ChildProcess } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { Runtime, defineHandler, success } from 'pulsework';
import { Handlers } from 'pulsework/operations';
import { wire } from 'pulsework/wire';
import { bundledProgram } from '../../support/process/bundled-program.js';
import { SILENT } from '../../support/pulsar-client/message-kit.js';
import { scattered } from '../../support/seeded.js';
import type { FaultyProxy } from '../../support/servers/real-pulsar/faulty-proxy.js';
import type { SharedPulsar } from '../../support/servers/real-pulsar/shared-pulsar.js';
import { eventually } from '../cluster/waiting.js';
import { changes, createApplication, receipts, type WorkerResult } from './two-clients-application.js';

export const FAULT_COUNT = 40;
const PARTITION_COUNT = 3;
const KEY_COUNT = 6;
const ROUND_INTERVAL_MS = 25;
/** Twice the default drain deadline. */
const EXIT_TIMEOUT_MS = 60_000;
const LOG_TAIL_LENGTH = 2_000;

const keyOf = (value: number): string => `key-${value % KEY_COUNT}`;

export interface Proxies {
  readonly official: FaultyProxy;
  readonly builtIn: FaultyProxy;
}

export class TwoClientsRun {
  /** The values 1 to `sentCount` are published, in order for each key. */
  sentCount = 0;
  readonly #pulsar: SharedPulsar;
  readonly #proxies: Proxies;
  readonly #random: () => number;
  readonly #namespace = `public/two-clients-${randomUUID()}`;
  readonly #receipts = new Set<number>();
  readonly #heard = new Set<number>();
  readonly #violations: string[] = [];
  #hasWorkerStarted = false;
  #workerLog = '';
  #result: WorkerResult | undefined;

  constructor(pulsar: SharedPulsar, proxies: Proxies, seed: number) {
    this.#pulsar = pulsar;
    this.#proxies = proxies;
    this.#random = scattered(seed);
  }

  async execute(): Promise<readonly string[]> {
    await this.#createTopics();
    const transport = wire({ serviceUrl: this.#pulsar.serviceUrl });
    const collect = defineHandler({
      name: 'collect',
      subscription: 'collect',
      source: receipts,
      handle: ({ payload }) => {
        this.#receipts.add(payload);
        return success();
      },
    });
    const driver = await Runtime.start({ transport, namespace: this.#namespace, handlers: [collect], logger: SILENT });
    const handlers = new Handlers({ ...createApplication(this.#namespace).config, transport });
    const worker = await this.#spawnWorker();
    try {
      await eventually(() => this.#hasWorkerStarted || hasExited(worker));
      if (!this.#hasWorkerStarted) return [`the worker did not start: ${this.#workerLog}`];
      const traffic = new AbortController();
      await Promise.all([
        this.#publishUntil(driver, traffic.signal),
        this.#injectFaults(handlers).finally(() => traffic.abort()),
      ]);
      await eventually(() => hasExited(worker) || Math.min(this.#receipts.size, this.#heard.size) >= this.sentCount);
      await this.#stopWorker(worker);
      this.#checkResult();
      return this.#violations;
    } finally {
      worker.kill('SIGKILL');
      await driver.close();
    }
  }

  /** A broadcast has no subscription, so only retention keeps its messages through a reconnect. */
  async #createTopics(): Promise<void> {
    const { admin } = this.#pulsar;
    await admin.createNamespace(this.#namespace);
    const retention = { retentionTimeInMinutes: 30, retentionSizeInMB: -1 };
    await admin.call('POST', `/namespaces/${this.#namespace}/retention`, retention);
    await admin.createPartitionedTopic(`persistent://${this.#namespace}/${changes.name}`, PARTITION_COUNT);
  }

  async #spawnWorker(): Promise<ChildProcess> {
    const program = await bundledProgram('test/campaign/two-clients/two-clients-worker.ts');
    const { official, builtIn } = this.#proxies;
    const worker = spawn(process.execPath, [...program, this.#namespace, official.serviceUrl, builtIn.serviceUrl]);
    worker.stderr.on('data', (chunk: Buffer) => {
      this.#workerLog = (this.#workerLog + String(chunk)).slice(-LOG_TAIL_LENGTH);
    });
    createInterface(worker.stdout).on('line', (line) => {
      const [kind, text = ''] = line.split(' ');
      if (kind === 'started') this.#hasWorkerStarted = true;
      if (kind === 'heard') this.#heard.add(Number(text));
      if (kind === 'result') this.#result = JSON.parse(text) as WorkerResult;
    });
    return worker;
  }

  async #publishUntil(driver: Runtime, signal: AbortSignal): Promise<void> {
    const publisher = driver.publisher(changes);
    while (!signal.aborted) {
      const round = Array.from({ length: KEY_COUNT }, (_, index) => this.sentCount + index + 1);
      this.sentCount += KEY_COUNT;
      await Promise.all(round.map((value) => publisher.publish(value, { key: keyOf(value) })));
      await sleep(ROUND_INTERVAL_MS);
    }
  }

  async #injectFaults(handlers: Handlers): Promise<void> {
    const { official, builtIn } = this.#proxies;
    const unload = (name: string): Promise<unknown> =>
      this.#pulsar.admin.unload(`persistent://${this.#namespace}/${name}`);
    const faults: readonly (() => unknown)[] = [
      () => unload(`${changes.name}-partition-${Math.floor(this.#random() * PARTITION_COUNT)}`),
      () => official.reset(),
      () => builtIn.reset(),
      () => [official, builtIn].forEach((proxy) => proxy.reset()),
      () => Promise.all(['pulsework-control', 'pulsework-status', receipts.name].map(unload)),
    ];
    for (let index = 0; index < FAULT_COUNT; index++) {
      await sleep(300 + 500 * this.#random());
      await faults[index % faults.length]!();
      if (index % 8 === 1) await this.#sendCommand(handlers, 'pause');
      if (index % 8 === 3) await this.#sendCommand(handlers, 'resume');
    }
  }

  async #sendCommand(handlers: Handlers, action: 'pause' | 'resume'): Promise<void> {
    const { confirmed } = await handlers[action]('follow', { timeoutMs: 60_000 });
    if (confirmed.length !== 1) this.#violations.push(`the worker did not confirm a ${action}`);
  }

  async #stopWorker(worker: ChildProcess): Promise<void> {
    const closed = new Promise((resolve) => worker.once('close', resolve));
    worker.kill('SIGTERM');
    await Promise.race([closed, sleep(EXIT_TIMEOUT_MS, undefined, { ref: false })]);
    if (worker.exitCode === 0) return;
    const ending = hasExited(worker) ? `ended with ${worker.exitCode ?? worker.signalCode}` : 'did not exit';
    this.#violations.push(`the worker ${ending}: ${this.#workerLog}`);
  }

  #checkResult(): void {
    const sent = Array.from({ length: this.sentCount }, (_, index) => index + 1);
    const lostCount = sent.filter((value) => !this.#receipts.has(value)).length;
    if (lostCount > 0) this.#violations.push(`${lostCount} of ${sent.length} messages have no receipt`);
    if (this.#result === undefined) {
      this.#violations.push('the worker printed no result');
      return;
    }
    const { isDrained, table, heard } = this.#result;
    if (!isDrained) this.#violations.push('the drain was incomplete');
    const latest = Object.fromEntries(sent.map((value) => [keyOf(value), value]));
    if (!isDeepStrictEqual(table, latest)) {
      this.#violations.push(`the table has ${JSON.stringify(table)} instead of ${JSON.stringify(latest)}`);
    }
    // A publish that is repeated after an unload can be stored twice.
    const firstArrivals = [...new Set(heard)];
    for (const key of Object.keys(latest)) {
      const hasKey = (value: number): boolean => keyOf(value) === key;
      if (!isDeepStrictEqual(firstArrivals.filter(hasKey), sent.filter(hasKey))) {
        this.#violations.push(`the broadcast lost or reordered messages of ${key}`);
      }
    }
  }
}

function hasExited({ exitCode, signalCode }: ChildProcess): boolean {
  return exitCode !== null || signalCode !== null;
}
