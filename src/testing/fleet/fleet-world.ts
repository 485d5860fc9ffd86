// The parts of a test fleet that outlive its processes: the clock, the broker, the database and the records.
import { EmbeddedBroker } from '../../pulsar/broker/embedded-broker.js';
import { TransportError } from '../../core/base/errors.js';
import type { LogFields } from '../../ports/logger.js';
import type { SettlementReport } from '../../ports/telemetry.js';
import type { WorkflowStore } from '../../ports/workflow/workflow-store.js';
import type { HandlerPlan } from '../../handlers/plan/handler-plan.js';
import { memoryMetadataStore } from '../../stores/memory/memory-metadata-store.js';
import { embedded, type EmbeddedTransport } from '../../pulsar/embedded/embedded-transport.js';
import type { CrashableClock } from '../faults/crashable-clock.js';
import { FakeClock } from '../faults/fake-clock.js';
import { interceptMethods } from '../faults/intercept-methods.js';
import { SimulatedDatabase } from '../faults/simulated-database.js';
import { ClockDriver } from '../runtime/clock-driver.js';
import { DeterminismCheck } from '../runtime/determinism-check.js';
import { RecordingBrokerStore } from '../runtime/recording-broker-store.js';
import { settle, type TestKitDependencies } from '../runtime/test-kit.js';
import type { ResolvedTestRuntimeOptions } from '../runtime/test-runtime-options.js';
import { TestTopicReader } from '../runtime/test-topic-reader.js';
import type { StepResultsFile } from '../step-results/step-results.js';
import { formatWarning, isSymptom } from '../workflow/unfinished-workflow.js';
import { UnreadReports } from './unread-reports.js';

/** A warning or error that a process of a test fleet logged. */
export interface FleetLogLine {
  /** The name of the process, such as `worker-2`. */
  readonly worker: string;
  readonly level: 'warn' | 'error';
  readonly message: string;
  readonly fields: LogFields;
}

export class FleetWorld implements TestKitDependencies {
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
    () => settle(this),
    () => this.#findLastWarning(),
    () => this.determinism.throwIfFailed(),
  );
  readonly reports: SettlementReport[] = [];
  readonly logs: FleetLogLine[] = [];
  /** The handlers of every release so far, newest first. */
  readonly #plans: HandlerPlan[] = [];
  readonly #workflowOutputs: string[] = [];
  readonly determinism: DeterminismCheck = new DeterminismCheck('testFleet');
  readonly isStrict: boolean;
  readonly stepResults: StepResultsFile | undefined;
  readonly topicReader: TestTopicReader = new TestTopicReader(this.#plans, this.#workflowOutputs, this.#record);
  #fullName: ((name: string) => string) | undefined;
  #endBrokerOutage: (() => void) | undefined;
  /** Gives each process its own random values. */
  processCount: number = 0;

  constructor(workflowStore: WorkflowStore, isStrict: boolean, stepResults?: StepResultsFile) {
    this.stepResults = stepResults;
    this.isStrict = isStrict;
    this.workflowStore = workflowStore;
    this.database = new SimulatedDatabase(this.clock, workflowStore);
  }

  readonly getActivityCount = (): number => this.#record.publishAndAckCount + this.reports.length;

  /** Resolves a name as the first release does. */
  readonly fullTopicName = (name: string): string => this.#fullName?.(name) ?? this.broker.fullName(name);

  addHandlers({ plans, workflowOutputs, fullName }: ResolvedTestRuntimeOptions): void {
    this.#workflowOutputs.push(...workflowOutputs);
    this.#plans.unshift(...plans);
    this.#fullName ??= fullName;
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

  #findLastWarning(): string | undefined {
    const line = this.logs.findLast(({ fields }) => !isSymptom(fields));
    return line && formatWarning(line.message, line.fields);
  }
}
