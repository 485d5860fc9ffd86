// The simulated world under every test kit: the clock, the broker, the database and the records, which outlive its
// processes.
import { EmbeddedBroker } from '../../pulsar/broker/embedded-broker.js';
import { TransportError } from '../../core/base/errors.js';
import type { Delay } from '../../core/base/temporal.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { LogFields } from '../../ports/logger.js';
import type { SettlementReport } from '../../ports/telemetry.js';
import type { WorkflowStore } from '../../ports/workflow/workflow-store.js';
import type { HandlerPlan } from '../../handlers/plan/handler-plan.js';
import { memoryMetadataStore } from '../../stores/memory/memory-metadata-store.js';
import { memoryWorkflowStore } from '../../stores/memory/memory-workflow-store.js';
import { lendClock, type ReturnClock } from '../../stores/memory/test-kit-clock.js';
import { embedded, type EmbeddedTransport } from '../../pulsar/embedded/embedded-transport.js';
import type { CrashableClock } from '../faults/crashable-clock.js';
import { FakeClock } from '../faults/fake-clock.js';
import { interceptMethods } from '../faults/intercept-methods.js';
import { SimulatedDatabase } from '../faults/simulated-database.js';
import { ClockDriver } from '../runtime/clock-driver.js';
import { DeterminismCheck } from '../runtime/determinism-check.js';
import { readTopic } from '../runtime/read-topic.js';
import { RecordingBrokerStore } from '../runtime/recording-broker-store.js';
import type { ResolvedTestRuntimeOptions } from '../runtime/test-runtime-options.js';
import { TestTopicReader } from '../runtime/test-topic-reader.js';
import type { StepResultsFile } from '../step-results/step-results.js';
import { formatWarning, isSymptom } from '../workflow/unfinished-workflow.js';
import { UnreadReports } from './unread-reports.js';

/** Idle event loop turns after which the world counts as settled. A handler may wait for one or two. */
const IDLE_TURNS_UNTIL_SETTLED = 3;

/** A warning or error that a process of a test fleet logged. */
export interface FleetLogLine {
  /** The name of the process, such as `worker-2`. */
  readonly worker: string;
  readonly level: 'warn' | 'error';
  readonly message: string;
  readonly fields: LogFields;
}

export interface WorldOptions {
  /** @default a new memory store */
  readonly workflowStore?: WorkflowStore | undefined;
  /** Ends `settled` after this many event loop turns, whatever happens in them. @default until the world is idle */
  readonly turnsToSettle?: number | undefined;
  /** The default for the releases of a fleet. */
  readonly strict?: boolean | undefined;
  /** The default for the releases of a fleet. */
  readonly stepResults?: StepResultsFile | undefined;
}

export class FleetWorld {
  readonly options: WorldOptions;
  readonly clock: FakeClock = new FakeClock();
  readonly #record = new RecordingBrokerStore();
  readonly broker: EmbeddedBroker = new EmbeddedBroker({
    clock: this.clock,
    store: this.#record,
    transactions: { store: memoryMetadataStore() },
  });
  readonly unreadReports: UnreadReports = new UnreadReports(this.broker);
  readonly workflowStore: WorkflowStore;
  readonly database: SimulatedDatabase;
  readonly driver: ClockDriver = new ClockDriver(
    this.clock,
    () => this.settled(),
    () => this.#findLastWarning(),
    () => this.determinism.throwIfFailed(),
  );
  readonly reports: SettlementReport[] = [];
  readonly logs: FleetLogLine[] = [];
  /** The handlers of every release so far, newest first. */
  readonly #plans: HandlerPlan[] = [];
  readonly #workflowOutputs: string[] = [];
  readonly determinism: DeterminismCheck;
  readonly topicReader: TestTopicReader = new TestTopicReader(this.#plans, this.#workflowOutputs, this.#record);
  readonly #returnClockByStore: Map<object, ReturnClock | undefined> = new Map();
  #readerCount: number = 0;
  #fullName: ((name: string) => string) | undefined;
  #endBrokerOutage: (() => void) | undefined;
  /** Gives each process its own random values. */
  processCount: number = 0;

  /** @param kitName the function that the test has called, for messages */
  constructor(kitName: string, options: WorldOptions = {}) {
    this.options = options;
    this.determinism = new DeterminismCheck(kitName);
    this.workflowStore = options.workflowStore ?? memoryWorkflowStore();
    this.database = new SimulatedDatabase(this.clock, this.workflowStore);
  }

  /** The outbox, effect and idempotency stores that the processes have used since the last `releaseUserStores`. */
  get userStores(): readonly object[] {
    return [...this.#returnClockByStore.keys()];
  }

  /** A memory store then runs on the world's clock. */
  addUserStore(store: object): void {
    this.#returnClockByStore.getOrInsertComputed(store, () => lendClock(store, this.clock));
  }

  /** Call it when the test ends, because a store can outlive the test, and nobody advances the clock any more. */
  releaseUserStores(): void {
    for (const returnClock of this.#returnClockByStore.values()) returnClock?.();
    this.#returnClockByStore.clear();
  }

  /** Resolves a name as the first application does. */
  fullTopicName(name: string): string {
    return this.#fullName?.(name) ?? this.broker.fullName(name);
  }

  /** Makes the topics of an application readable, and creates or grows its partitioned topics. */
  addApplication({ plans, workflowOutputs, fullName, partitionCountByTopic }: ResolvedTestRuntimeOptions): void {
    this.#workflowOutputs.push(...workflowOutputs);
    this.#plans.unshift(...plans);
    this.#fullName ??= fullName;
    for (const [topic, count] of partitionCountByTopic) {
      const current = this.broker.partitionCount(topic);
      if (current === 0) this.broker.createPartitionedTopic(topic, count);
      else if (current < count) this.broker.growPartitions(topic, count);
    }
  }

  /** Resolves when no more work can happen without advancing the clock. */
  async settled(): Promise<void> {
    const { turnsToSettle } = this.options;
    if (turnsToSettle === undefined) await this.#runUntilIdle();
    else for (let turns = 0; turns < turnsToSettle; turns++) await this.clock.advanceBy(0);
  }

  /** Advances time and runs all work that becomes due. @throws the failure of a strict test */
  async advanceBy(delay: Delay): Promise<void> {
    await this.settled();
    await this.clock.advanceBy(delay);
    await this.settled();
    this.determinism.throwIfFailed();
  }

  /** Returns the messages that a new consumer of the topic would receive, in order. An unused topic has none. */
  async read(topic: string): Promise<readonly ReceivedMessage[]> {
    if (!this.broker.topics().includes(this.broker.fullName(topic))) return [];
    this.#readerCount += 1;
    return readTopic(this.broker, this.clock, topic, `test-kit-reader-${this.#readerCount}`);
  }

  /** Returns a transport that uses the clock of the process, and cannot connect during an outage. */
  connectToBroker(clock: CrashableClock): EmbeddedTransport {
    const connectUnlessDown = (method: string, call: () => unknown): unknown => {
      if (this.#endBrokerOutage !== undefined && (method === 'subscribe' || method === 'producer')) {
        throw new TransportError('CONNECTION_LOST', 'simulated broker outage', { retriable: true, sent: false });
      }
      return call();
    };
    const transport = embedded({ broker: interceptMethods(this.broker, connectUnlessDown, { clock }) });
    // The broker outlives each process.
    return Object.defineProperty(transport, 'isVolatile', { value: false });
  }

  setBrokerDown(isDown: boolean): void {
    this.#endBrokerOutage?.();
    this.#endBrokerOutage = undefined;
    this.database.polls.keepPolling();
    if (!isDown) return;
    // A report that fails is logged.
    this.unreadReports.resume();
    const faults = this.broker.inject({ failPublish: { stored: false } });
    this.#endBrokerOutage = () => faults.end();
    this.broker.restart();
  }

  async #runUntilIdle(): Promise<void> {
    let idleTurns = 0;
    while (idleTurns < IDLE_TURNS_UNTIL_SETTLED) {
      const before = this.#activityCount;
      await this.clock.advanceBy(0);
      idleTurns = this.#activityCount === before ? idleTurns + 1 : 0;
    }
  }

  get #activityCount(): number {
    return this.#record.publishAndAckCount + this.reports.length;
  }

  #findLastWarning(): string | undefined {
    const line = this.logs.findLast(({ fields }) => !isSymptom(fields));
    return line && formatWarning(line.message, line.fields);
  }
}
