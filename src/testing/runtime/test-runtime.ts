// The handler test kit: a deterministic runtime on an embedded broker and a FakeClock. Handlers must not await real
// I/O.
import { PulseworkError } from '../../core/base/errors.js';
import { MAX_DURATION_MS, hours, seconds } from '../../core/base/options.js';
import { registerTestClock } from '../../handlers/base/late-reference.js';
import type { RuntimeOptions } from '../../handlers/plan/runtime-options.js';
import type { Runtime } from '../../handlers/runtime.js';
import type { Workflows } from '../../workflow/workflows.js';
import { SimulatedProcess } from '../fleet/fleet-process.js';
import { FleetWorld } from '../fleet/fleet-world.js';
import { TestKit } from './test-kit.js';
import { planTestRuntime, type TestConfig } from './test-runtime-options.js';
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
  // Planning reports an argument of any other type.
  const { workflowStore, realStores, strict, stepResults } = (given as TestConfig | undefined) ?? {};
  const world = new FleetWorld('testRuntime', { workflowStore });
  // The connection skips the polls of an idle outbox.
  const worker = new SimulatedProcess(world, { connects: ['outbox'] });
  const plan = planTestRuntime(given, {
    name: 'testRuntime',
    defaults: { logger: mistakesOnlyLogger('testRuntime'), random: () => 0.5 },
    transport: worker.transport,
    plugin: worker.createSettlementRecorder('pulsework-test-runtime'),
    workflowStore: world.workflowStore,
  });
  world.addApplication(plan);
  try {
    const { runtime, workflows } = await worker.startApplication(worker.adapt(plan.config, { strict, stepResults }));
    return new TestRuntime(runtime, {
      world,
      callTimeoutMs: plan.options.callTimeoutMs,
      workflows,
      usesRealStores: realStores === true || world.workflowStore.name !== 'memory',
      rejectPendingLateReferences: registerTestClock(world.clock),
    });
  } catch (error) {
    world.releaseUserStores();
    throw error;
  }
}

interface TestRuntimeDependencies {
  readonly world: FleetWorld;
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
    super(deps.world);
    this.runtime = runtime;
    this.#deps = deps;
    if (deps.workflows === undefined) return;
    settleDuringQueriesAndUpdates(deps.workflows, this);
    if (!deps.usesRealStores) {
      advanceForStalledCalls(deps.workflows, this, deps.world.determinism, () => runtime.state !== 'running');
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
    const { world, callTimeoutMs, rejectPendingLateReferences } = this.#deps;
    const stepMs = Math.max(seconds(1), callTimeoutMs / CLOCK_STEPS_PER_CALL_TIMEOUT);
    const maxMs = Math.min(MAX_DURATION_MS, hours(1) + callTimeoutMs * MAX_CALL_TIMEOUTS_DURING_CLOSE);
    await this.clock
      .advanceUntil(() => closed, { stepMs, maxMs })
      .finally(() => {
        rejectPendingLateReferences();
        world.releaseUserStores();
      });
    await closing;
    world.determinism.throwIfFailed();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
