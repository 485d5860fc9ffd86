// Tests workflow recovery by injecting each fault, including a crash, at each broker and store call in turn.
import { subcodeOf } from '../../core/base/error-subcodes.js';
import { describeValue, toError } from '../../core/base/errors.js';
import { checkOptionsArgument, option, type OptionTable } from '../../core/base/option-table.js';
import { OptionChecker, minutes, seconds } from '../../core/base/options.js';
import { deferred } from '../../core/base/waits.js';
import { jsonCodec } from '../../core/message/codec.js';
import { MESSAGE_ID_PROPERTY } from '../../core/message/id-properties.js';
import { bindRuntimeAndWorkflowsRefs } from '../../operations/references.js';
import type { EffectStore } from '../../ports/effect-store.js';
import type { Telemetry } from '../../ports/telemetry.js';
import { WORKFLOW_STORE_METHODS, type WorkflowRecord, type WorkflowStore } from '../../ports/workflow-store.js';
import type { HandlerResolver } from '../../runtime/plan/handler-resolver.js';
import type { RuntimeOptions } from '../../runtime/plan/runtime-options.js';
import { Runtime } from '../../runtime/runtime.js';
import { memoryWorkflowStore } from '../../stores/memory/memory-workflow-store.js';
import { consoleLogger } from '../../system/console-logger.js';
import { EFFECT_STORE_TEST_HOOK } from '../../workflow/base/workflows-options.js';
import { workflowNameOf, type WorkflowReference } from '../../workflow/define/definition.js';
import { toStoredValue } from '../../workflow/define/plain-value.js';
import type { DefinitionOrClass } from '../../workflow/define/workflow-plans.js';
import { EVENT_SUBSCRIPTION, eventTopicName, type EventMessage } from '../../workflow/events/event-message.js';
import { isInternalRecord } from '../../workflow/records/record-kinds.js';
import { SeededRandomValues } from '../../workflow/values/seeded-values.js';
import { WorkflowsRef } from '../../workflow/workflows-ref.js';
import { Workflows } from '../../workflow/workflows.js';
import { CrashWorld, type Cut, type StartService } from '../faults/crash-world.js';
import { CrashableClock } from '../faults/crashable-clock.js';
import { FAULTS, type CountedCall, type Fault } from '../faults/faulty-transport.js';
import { SimulatedDatabase } from '../faults/simulated-database.js';
import { deadLetterReasons } from './dead-letter-reasons.js';
import { withConstructorFallback } from './handler-fallback.js';
import { StepRunTracker, type StepRunRecord } from './step-run-tracker.js';
import { withStepStubs } from './stubbed-workflows.js';
import type { WorkflowStepStubs } from './test-workflow.js';

/** An external action on a workflow, timed relative to the previous event. */
export type CrashEvent = { readonly afterMs: number; readonly workflow: WorkflowReference; readonly id: string } & (
  | { readonly start: unknown }
  | { readonly signal: string; readonly payload?: unknown }
  | { readonly cancel: true }
);

/** A scenario to test. Create it anew for each run, so that side effects do not carry over. */
export interface CrashScenario {
  /** The workflows that each simulated process runs. */
  readonly definitions: readonly DefinitionOrClass[];
  /** Creates the resolver of workflow and handler classes for each simulated process. @default `new Class()` */
  readonly resolve?: (() => HandlerResolver) | undefined;
  /** Stubs that replace the named steps. @default none */
  readonly steps?: WorkflowStepStubs | undefined;
  /** Handlers to run alongside the workflows, such as step workers. Created for each process. @default none */
  readonly handlers?: RuntimeOptions['handlers'] | undefined;
  /** The starts, signals and cancellations to send, each at its `afterMs`. */
  readonly events: readonly CrashEvent[];
  /** The maximum time needed after the last event, including crash recovery. @default 10 minutes */
  readonly lastsMs?: number | undefined;
}

export interface CrashedRun {
  /** The injected fault. Undefined for the fault-free run. */
  readonly cut: Cut | undefined;
  /** The call at which the fault was injected. */
  readonly hit: CountedCall | undefined;
  /** The final state of every workflow. */
  readonly workflows: readonly WorkflowRecord[];
  readonly runs: readonly StepRunRecord[];
  /** Violated invariants, such as a step that ran again after its result was recorded, or a rejected event. */
  readonly violations: readonly string[];
  /** Returns the distinct ids of the messages on a topic, in order. */
  messageIds(topic: string): Promise<readonly string[]>;
}

export interface CrashOptions {
  /** The faults to inject. @default all */
  readonly faults?: readonly Fault[] | undefined;
  /** Selects the calls to fail by their 1-based number. @default all */
  readonly calls?: ((count: number) => readonly number[]) | undefined;
}

const DEFAULT_SCENARIO_DURATION_MS = minutes(10);
/** Scan rarely: each scan adds a failure point, and prompt recovery must not depend on scans. */
const STORE_SCAN_INTERVAL_MS = minutes(60);

const CRASH_OPTIONS = {
  faults: option.checkedSeparately(),
  calls: option.checkedSeparately(),
} satisfies OptionTable<CrashOptions>;

/**
 * Runs the scenario once without faults, then once for each combination of call and fault. Iterate over the runs with
 * `for await (const { run } of workflowCrashes(...))`.
 * @param newScenario Creates a fresh scenario for each run.
 * @throws ConfigurationError
 */
export async function* workflowCrashes<S extends CrashScenario>(
  newScenario: () => S,
  options: CrashOptions = {},
): AsyncGenerator<{ readonly scenario: S; readonly run: CrashedRun }, void> {
  const check = new OptionChecker('workflowCrashes');
  if (typeof (newScenario as unknown) !== 'function') {
    check.problem(`expected a function that returns the scenario, got ${describeValue(newScenario)}`);
  }
  checkOptionsArgument(CRASH_OPTIONS, options, check);
  check.throwIfAny();
  const first = newScenario();
  checkScenario(first);
  const { run, calls } = await runScenarioWithFault(first, undefined);
  yield { scenario: first, run };
  const all = Array.from({ length: calls }, (_, i) => i + 1);
  for (const at of options.calls?.(calls) ?? all) {
    for (const fault of options.faults ?? FAULTS) {
      const scenario = newScenario();
      yield { scenario, run: (await runScenarioWithFault(scenario, { at, fault })).run };
    }
  }
}

function checkScenario(scenario: CrashScenario): void {
  const check = new OptionChecker('workflowCrashes');
  if (check.object('scenario', scenario, '{ definitions: [order], events: [...] }')) {
    for (const name of ['definitions', 'events']) {
      if (!Array.isArray(scenario[name])) {
        check.problem(`"${name}" of the scenario must be an array, got ${describeValue(scenario[name])}`);
      }
    }
  }
  check.throwIfAny();
}

async function runScenarioWithFault(
  scenario: CrashScenario,
  cut: Cut | undefined,
): Promise<{ readonly run: CrashedRun; readonly calls: number }> {
  const ledger = new StepRunTracker();
  const kept = ledger.wrapStore(memoryWorkflowStore());
  await kept.open();
  const values = new SeededRandomValues('workflow crashes');
  const random = (): number => values.next(0) / 2 ** 32;
  const names = scenario.definitions.map((definition) => workflowNameOf(definition) ?? '');
  const lateSignalReasons = new Set<string>();
  const telemetry: Telemetry = {
    onSettled: ({ failure }) => {
      if (failure && subcodeOf(failure.error) === 'SIGNAL_AFTER_END') lateSignalReasons.add(failure.reason);
    },
  };
  const startService: StartService = async (transport, wrap) => {
    const logger = consoleLogger({ level: 'silent' });
    const { definitions, handlers = [] } = scenario;
    const store = wrap<WorkflowStore>(kept, WORKFLOW_STORE_METHODS);
    const given = { store, definitions, resolve: scenario.resolve?.(), scanIntervalMs: STORE_SCAN_INTERVAL_MS };
    const running = deferred<Runtime>();
    const workflows = new WorkflowsRef();
    const targets = { runtime: () => running.promise, workflows: () => workflows.get() };
    await bindRuntimeAndWorkflowsRefs({ workflows: given }, { ...targets, isClosed: () => false, isFallback: false });
    const resolve = withConstructorFallback(given.resolve, handlers);
    const runtime = await Runtime.start({ transport, handlers, resolve, logger, random, telemetry });
    running.resolve(runtime);
    const { clock } = transport;
    const hooks = clock instanceof CrashableClock && {
      [EFFECT_STORE_TEST_HOOK]: (effects: EffectStore<object>) => database.connect(effects, clock),
    };
    // Startup never resolves if the process crashes during it.
    void Workflows.start(withStepStubs({ ...given, runtime, ...hooks }, scenario.steps, ledger)).then(
      (started) => workflows.set(started),
      (error: unknown) => {
        if (cut === undefined) ledger.invariantViolations.push(`the worker did not start: ${toError(error).message}`);
      },
    );
    return runtime;
  };
  const world = new CrashWorld(cut ?? { at: 0, fault: 'throws' }, startService, () => database.disconnect());
  const database: SimulatedDatabase = new SimulatedDatabase(world.clock);
  for (const name of names) world.broker.createSubscription(eventTopicName(name), EVENT_SUBSCRIPTION);
  await world.start();
  for (const [index, event] of scenario.events.entries()) {
    await world.pass(event.afterMs);
    await publishScenarioEvent(world, event, `event-${index}`);
  }
  await world.pass(scenario.lastsMs ?? DEFAULT_SCENARIO_DURATION_MS);
  await world.pass(seconds(1));
  const workflows = (await kept.list({ limit: 1_000 })).filter((record) => !isInternalRecord(record));
  const run: CrashedRun = {
    cut,
    hit: world.hit,
    workflows,
    runs: ledger.runs,
    violations: [...ledger.invariantViolations, ...(await findLostEvents(world, scenario, kept, lateSignalReasons))],
    messageIds: async (topic) => {
      if (!world.broker.topics().includes(world.broker.fullName(topic))) return [];
      const messages = await world.read(topic);
      return [...new Set(messages.map(({ properties }) => properties[MESSAGE_ID_PROPERTY] ?? ''))];
    },
  };
  return { run, calls: world.calls };
}

/** A scenario whose events never reach their workflows tests nothing. A signal may rightly come after the end. */
async function findLostEvents(
  world: CrashWorld,
  { events }: CrashScenario,
  store: WorkflowStore,
  lateSignalReasons: ReadonlySet<string>,
): Promise<string[]> {
  const lost: string[] = [];
  for (const name of new Set(events.map(({ workflow }) => workflowNameOf(workflow) ?? ''))) {
    for (const reason of await deadLetterReasons(world.broker, name, (topic) => world.read(topic))) {
      if (!lateSignalReasons.has(reason)) lost.push(`an event for ${name} was rejected: ${reason}`);
    }
  }
  for (const event of events) {
    const key = { name: workflowNameOf(event.workflow) ?? '', id: event.id };
    if ('start' in event && (await store.get(key)) === undefined) lost.push(`${key.name} ${key.id} was never started`);
  }
  return lost;
}

/** Publishes the event directly to the broker, as an external service would. */
async function publishScenarioEvent(world: CrashWorld, event: CrashEvent, eventId: string): Promise<void> {
  const name = workflowNameOf(event.workflow) ?? '';
  const message = toEventMessage(event, eventId);
  const properties = {};
  await world.broker.publish(eventTopicName(name), { payload: jsonCodec.encode(message), key: event.id, properties });
}

function toEventMessage(event: CrashEvent, eventId: string): EventMessage {
  const about = { v: 1, id: event.id } as const;
  if ('start' in event) return { ...about, kind: 'start', input: toStoredValue(event.start, 'the input of a start') };
  if ('cancel' in event) return { ...about, kind: 'cancel', eventId };
  return {
    ...about,
    kind: 'signal',
    eventId,
    name: event.signal,
    payload: toStoredValue(event.payload, `signal ${JSON.stringify(event.signal)}`),
  };
}
