// The time of an overview request with 200 workers of 30 handlers each. It is the worst case: every worker has sent a
// new report since the previous request. The workers are simulated by copies of a real report.
import { dashboard } from '../../src/dashboard.js';
import { embedded } from '../../src/embedded.js';
import { Runtime, consoleLogger, defineHandler, success } from '../../src/index.js';
import type { Overview } from '../../src/tools/operations/monitor/types.js';
import { internalsOf } from '../../src/handlers/runtime.js';
import { STATUS_TOPIC, encodeReport } from '../../src/handlers/status/status-messages.js';
import { Stopwatch } from '../harness/stopwatch.js';
import type { Benchmark, Measurement } from '../harness/variant.js';

const WORKERS = 200;
const HANDLERS = 30;
const SILENT = consoleLogger({ level: 'silent' });
const LATENCY = { maxMs: 500, counts: Array.from({ length: 50 }, (_, n) => [200 + n, 7]).flat() };

export const overviewBenchmark: Benchmark = {
  name: 'worker/overview',
  processes: 1,
  rounds: 9,
  variants: [{ name: `${WORKERS} workers`, warmUpRounds: 2, measure }],
};

async function measure(): Promise<Measurement> {
  const handlers = Array.from({ length: HANDLERS }, (_, n) =>
    defineHandler({ name: `handler-${n}`, source: 'orders', subscription: `s-${n}`, handle: () => success() }),
  );
  const transport = embedded();
  const plugin = dashboard({ port: 0, token: false });
  const runtime = await Runtime.start({ transport, handlers, plugins: [plugin], status: true, logger: SILENT });
  const countWorkers = async (): Promise<number | undefined> =>
    ((await (await fetch(`${plugin.url}api/overview`)).json()) as Overview).handlers[0]?.worker?.workers;
  const own = internalsOf(runtime).statusReporter()?.buildReport({ maxFailures: 3, maxRetries: 3, maxBlockedKeys: 10 });
  if (own === undefined) throw new Error('the runtime has no status reporter');
  const report = { ...own, handlers: own.handlers.map((handler) => ({ ...handler, latency: LATENCY })) };
  await countWorkers();
  for (let n = 1; n < WORKERS; n++) {
    await transport.broker.publish(STATUS_TOPIC, encodeReport({ ...report, id: `worker-${n}` }));
  }
  const stopwatch = new Stopwatch();
  while ((await countWorkers()) !== WORKERS);
  const { 'ns/message': wallNs = 0, 'cpu-ns/message': cpuNs = 0 } = stopwatch.perMessage(1);
  await runtime.close();
  return { 'ms/request': wallNs / 1e6, 'cpu-ms/request': cpuNs / 1e6 };
}
