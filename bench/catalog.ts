// All benchmarks, in the order in which they run.
import { attemptStoreBenchmark } from './runtime/attempt-store-benchmark.js';
import { brokerBenchmark } from './broker/broker-benchmark.js';
import { decodingBenchmark } from './codecs/decoding-benchmark.js';
import { durableBenchmark } from './broker/durable-benchmark.js';
import { encodingBenchmark } from './codecs/encoding-benchmark.js';
import { heldBenchmark } from './runtime/held-benchmark.js';
import { idempotencyStoreBenchmark } from './runtime/idempotency-store-benchmark.js';
import { largeInputBenchmark } from './workflow/large-input-benchmark.js';
import { orderingBenchmark } from './runtime/ordering-benchmark.js';
import { orderingWireBenchmark } from './wire/ordering-wire-benchmark.js';
import { postgresInboxBenchmarks } from './inbox/postgres-benchmarks.js';
import { recoveryBenchmark } from './broker/recovery-benchmark.js';
import { relayBenchmarks } from './outbox/relay-benchmark.js';
import { reloadBenchmarks } from './package/reload-benchmark.js';
import { routingBenchmark } from './runtime/routing-benchmark.js';
import { runtimeBenchmark } from './runtime/runtime-benchmark.js';
import { scaleBenchmarks } from './scale/scale-benchmark.js';
import { scopeBenchmark } from './runtime/scope-benchmark.js';
import { sqliteInboxBenchmarks } from './inbox/sqlite-benchmark.js';
import { startupBenchmark } from './package/startup-benchmark.js';
import { tableBenchmark } from './wire/table-benchmark.js';
import { telemetryBenchmark } from './telemetry/telemetry-benchmark.js';
import { trackerBenchmark } from './runtime/tracker-benchmark.js';
import { transactionalBenchmark } from './runtime/transactional-benchmark.js';
import type { Benchmark } from './harness/variant.js';
import { wireConsumeBenchmark } from './wire/wire-consume-benchmark.js';
import { wireProduceBenchmark } from './wire/wire-produce-benchmark.js';
import { avroBenchmark } from './worker/avro-benchmark.js';
import { dashboardBenchmarks } from './worker/dashboard-benchmark.js';
import { latencyBenchmarks } from './worker/latency-benchmark.js';
import { memoryBenchmark } from './worker/memory-benchmark.js';
import { projectBenchmarks } from './worker/project-benchmark.js';
import { publishBenchmarks } from './worker/publish-benchmark.js';
import { segmentsBenchmark } from './worker/segments-benchmark.js';
import { shareBenchmark } from './worker/share-benchmark.js';
import { startBenchmark } from './worker/start-benchmark.js';
import { throughputBenchmarks } from './worker/throughput-benchmark.js';
import { cancelAllBenchmark } from './workflow/cancel-all-benchmark.js';
import { cancelOnBenchmark } from './workflow/cancel-on-benchmark.js';
import { chainBenchmarks } from './workflow/chain-benchmarks.js';
import { dashboardReadsBenchmarks } from './workflow/dashboard-reads-benchmark.js';
import { longHistoryBenchmark } from './workflow/long-history-benchmark.js';
import { rehearseBenchmark } from './workflow/rehearse-benchmark.js';
import { stepMessageBenchmark } from './workflow/step-message-benchmark.js';
import { streamBenchmark } from './workflow/stream-benchmark.js';
import { workflowBenchmark } from './workflow/workflow-benchmark.js';
import { workflowSleepersBenchmark } from './workflow/workflow-sleepers-benchmark.js';

export const BENCHMARKS: readonly Benchmark[] = [
  ...projectBenchmarks,
  ...throughputBenchmarks,
  avroBenchmark,
  decodingBenchmark,
  encodingBenchmark,
  ...dashboardBenchmarks,
  shareBenchmark,
  startBenchmark,
  segmentsBenchmark,
  ...publishBenchmarks,
  ...latencyBenchmarks,
  memoryBenchmark,
  runtimeBenchmark,
  routingBenchmark,
  scopeBenchmark,
  orderingBenchmark,
  telemetryBenchmark,
  heldBenchmark,
  trackerBenchmark,
  brokerBenchmark,
  wireProduceBenchmark,
  wireConsumeBenchmark,
  tableBenchmark,
  orderingWireBenchmark,
  transactionalBenchmark,
  attemptStoreBenchmark,
  ...postgresInboxBenchmarks,
  ...sqliteInboxBenchmarks,
  idempotencyStoreBenchmark,
  largeInputBenchmark,
  ...relayBenchmarks,
  durableBenchmark,
  recoveryBenchmark,
  ...chainBenchmarks,
  workflowBenchmark,
  workflowSleepersBenchmark,
  streamBenchmark,
  stepMessageBenchmark,
  cancelAllBenchmark,
  cancelOnBenchmark,
  ...dashboardReadsBenchmarks,
  longHistoryBenchmark,
  rehearseBenchmark,
  ...scaleBenchmarks,
  startupBenchmark,
  ...reloadBenchmarks,
];
