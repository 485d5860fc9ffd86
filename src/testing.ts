// Entry point `pulsework/testing`: utilities for testing services and transports.
export { FakeClock } from './testing/faults/fake-clock.js';
export type { AdvanceUntilOptions } from './testing/faults/fake-clock.js';
export type { Cut } from './testing/faults/crash-world.js';
export type { CountedCall, Fault } from './testing/faults/faulty-transport.js';
export { conformanceCases, runConformanceCase } from './testing/conformance/transport/transport-conformance.js';
export type {
  ConformanceCase,
  ConformanceRule,
  RealTimeLimit,
} from './testing/conformance/transport/conformance-case.js';
export type {
  ConformanceHarness,
  HarnessAbility,
  SubscriptionFigures,
} from './testing/conformance/transport/conformance-harness.js';
export { checkPlugin } from './testing/conformance/plugin/plugin-check.js';
export type { PluginCheckOptions } from './testing/conformance/plugin/plugin-test-environment.js';
export { ConformanceFailure } from './testing/conformance/transport/expectations.js';
export type { ConformanceWorld } from './testing/conformance/transport/conformance-world.js';
export { TestRuntime, testRuntime } from './testing/runtime/test-runtime.js';
export type { TestRuntimeOptions } from './testing/runtime/test-runtime-options.js';
export type { TestDeadLetter, TestMessage, TestOutcome } from './testing/runtime/test-topic-reader.js';
export { TestFleet, testFleet } from './testing/fleet/test-fleet.js';
export type { FleetDeployOptions, TestFleetOptions } from './testing/fleet/test-fleet.js';
export type { FleetProcess } from './testing/fleet/fleet-process.js';
export type { FleetRelease } from './testing/fleet/release-process.js';
export type { FleetWorker } from './testing/fleet/fleet-worker.js';
export type { FleetLogLine } from './testing/fleet/fleet-world.js';
export type { InjectedFaults } from './pulsar/broker/clients/broker-faults.js';
export type { FaultName, FaultOptions, FaultRule, FaultTime } from './pulsar/broker/clients/fault-options.js';
export { AttemptMemory, memoryAttemptStore } from './stores/memory/memory-attempt-store.js';
export type { MemoryAttemptStoreOptions } from './stores/memory/memory-attempt-store.js';
export { WorkflowTest, testWorkflow } from './testing/workflow/test-workflow.js';
export type { TestWorkflowOptions, WorkflowStepStubs } from './testing/workflow/test-workflow.js';
export { workflowCrashes } from './testing/workflow/workflow-crashes.js';
export type { CrashOptions, CrashedRun } from './testing/workflow/workflow-crashes.js';
export type { CrashEvent, CrashScenario } from './testing/workflow/scenario.js';
export { checkSaga } from './testing/saga/check-saga.js';
export type { CheckSagaOptions } from './testing/saga/check-saga.js';
export type { SagaRun, SagaScenario } from './testing/saga/saga-scenario.js';
export { replayHistory } from './testing/workflow/replay-history.js';
export type { ReplayHistoryOptions } from './testing/workflow/replay-history.js';
export type { StepRunRecord } from './testing/workflow/step-run-tracker.js';
export { workflowStoreCases } from './testing/conformance/workflow-store/workflow-store-cases.js';
export type { WorkflowStoreCase } from './testing/conformance/workflow-store/workflow-store-case.js';
export { MemoryOutbox, memoryOutbox } from './testing/runtime/memory-outbox.js';
export type { MemoryOutboxTransaction } from './stores/memory/memory-outbox-store.js';
