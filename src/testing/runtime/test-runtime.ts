// The handler test kit: a deterministic runtime on an embedded broker and a FakeClock. Handlers must not await real
// I/O.
import { EmbeddedBroker } from '../../pulsar/broker/embedded-broker.js';
import { PulseworkError } from '../../core/base/errors.js';
import { MAX_DURATION_MS, hours, seconds } from '../../core/base/options.js';
import { assembleApplication } from '../../tools/operations/start-application.js';
import type { Plugin } from '../../ports/plugin.js';
import type { SettlementReport } from '../../ports/telemetry.js';
import { registerTestClock } from '../../handlers/base/late-reference.js';
import type { RuntimeOptions } from '../../handlers/plan/runtime-options.js';
import type { Runtime } from '../../handlers/runtime.js';
import { memoryMetadataStore } from '../../stores/memory/memory-metadata-store.js';
import { embedded } from '../../pulsar/embedded/embedded-transport.js';
import type { Workflows } from '../../workflow/workflows.js';
import { FakeClock } from '../faults/fake-clock.js';
import { CrashableClock } from '../faults/crashable-clock.js';
import { SimulatedDatabase } from '../faults/simulated-database.js';
import { DeterminismCheck } from './determinism-check.js';
import { TestKit, type TestKitDependencies } from './test-kit.js';
import { TestTopicReader } from './test-topic-reader.js';
import { planTestRuntime, type TestConfig } from './test-runtime-options.js';
import { RecordingBrokerStore } from './recording-broker-store.js';
import { mistakesOnlyLogger } from './visible-mistakes.js';
import { advanceForStalledCalls, settleDuringQueriesAndUpdates } from './workflow-calls.js';

/** Closing advances time slowly enough that calls under 30 real milliseconds never time out. */
const CLOCK_STEPS_PER_CALL_TIMEOUT = 30;
/** An upper bound on the number of sequential calls that closing waits for. */
const MAX_CALL_TIMEOUTS_DURING_CLOSE = 30;

/**
 * Starts handlers, or a whole config with its workflows, on an embedded broker and a `FakeClock`.
 * @param given An array of handlers, or a config.
 * @throws ConfigurationError and PulseworkError, like `Runtime.start`.
 * @example
 * const kit = await testRuntime([billing]);
 * await kit.publish('orders', { id: 'o-1' });
 * await kit.settled();
 * expect(kit.deadLetters('orders')).toEqual([]);
 * await kit.close();
 */
export async function testRuntime(given: RuntimeOptions['handlers'] | TestConfig): Promise<TestRuntime> {
  const clock = new FakeClock();
  const record = new RecordingBrokerStore();
  const broker = new EmbeddedBroker({ clock, store: record, transactions: { store: memoryMetadataStore() } });
  const reports: SettlementReport[] = [];
  const watcher: Plugin = { name: 'pulsework-test-runtime', onSettled: (report) => void reports.push(report) };
  const kit = { logger: mistakesOnlyLogger('testRuntime'), random: () => 0.5, transport: embedded({ broker }) };
  const { plans, fullName, partitionCountByTopic, workflowOutputs, config, options } = planTestRuntime(
    given,
    kit,
    watcher,
    'testRuntime',
  );
  for (const [topic, count] of partitionCountByTopic) broker.createPartitionedTopic(topic, count);
  const determinism = new DeterminismCheck('testRuntime');
  const { strict = false, stepResults } = given as TestConfig;
  const checked = determinism.adapt(config, strict, stepResults);
  const { runtime, workflows } = await assembleApplication(checked, kit.transport, {
    // The connection skips the polls of an idle outbox.
    connectStore: (store) =>
      Object.is(store, config.outbox?.store)
        ? new SimulatedDatabase(clock).connect(store, new CrashableClock(clock))
        : store,
  });
  const reading = new TestTopicReader(plans, workflowOutputs, record);
  const activity = (): number => record.publishAndAckCount + reports.length;
  const { callTimeoutMs } = options;
  return new TestRuntime(runtime, {
    clock,
    broker,
    topicReader: reading,
    determinism,
    reports,
    fullTopicName: fullName,
    getActivityCount: activity,
    callTimeoutMs,
    workflows,
    usesRealStores: (given as TestConfig).realStores === true || config.workflows?.store.name !== 'memory',
    rejectPendingLateReferences: registerTestClock(clock),
  });
}

interface TestRuntimeDependencies extends TestKitDependencies {
  readonly callTimeoutMs: number;
  readonly usesRealStores: boolean;
  readonly workflows: Workflows | undefined;
  readonly rejectPendingLateReferences: () => void;
}

export class TestRuntime extends TestKit implements AsyncDisposable {
  readonly runtime: Runtime;
  readonly #deps: TestRuntimeDependencies;

  /** Use `testRuntime` to create an instance. @internal */
  constructor(runtime: Runtime, deps: TestRuntimeDependencies) {
    super(deps);
    this.runtime = runtime;
    this.#deps = deps;
    if (deps.workflows === undefined) return;
    settleDuringQueriesAndUpdates(deps.workflows, this);
    if (!deps.usesRealStores) {
      advanceForStalledCalls(deps.workflows, this, deps.determinism, () => runtime.state !== 'running');
    }
  }

  /** The workflow API. Await `settled` or `advanceBy` before a result. @throws PulseworkError ILLEGAL_STATE */
  get workflows(): Workflows {
    if (this.#deps.workflows !== undefined) return this.#deps.workflows;
    throw new PulseworkError('ILLEGAL_STATE', 'the config of this test has no "workflows"');
  }

  /**
   * Closes the runtime and interrupts running handlers. Waits up to `callTimeoutMs` of virtual time for each resource
   * that hangs while closing. Idempotent.
   */
  async close(): Promise<void> {
    let closed = false;
    const closing = this.runtime.close().finally(() => (closed = true));
    const { callTimeoutMs, rejectPendingLateReferences } = this.#deps;
    const stepMs = Math.max(seconds(1), callTimeoutMs / CLOCK_STEPS_PER_CALL_TIMEOUT);
    const maxMs = Math.min(MAX_DURATION_MS, hours(1) + callTimeoutMs * MAX_CALL_TIMEOUTS_DURING_CLOSE);
    await this.clock.advanceUntil(() => closed, { stepMs, maxMs }).finally(rejectPendingLateReferences);
    await closing;
    this.#deps.determinism.throwIfFailed();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
