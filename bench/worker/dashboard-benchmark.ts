// The cost of an open dashboard to a worker that drains a backlog. The result is an upper bound: two views are open,
// every round starts with empty caches, and the polling client runs in the worker's process.
import { randomUUID } from 'node:crypto';
import { get } from 'node:http';
import { dashboard } from '../../src/dashboard.js';
import type { Benchmark, Variant } from '../harness/variant.js';
import { prepareBroker } from '../wire/wire-broker.js';
import { handler } from './handlers.js';
import type { Consume } from './jobs.js';
import { overviewBenchmark } from './overview-benchmark.js';
import { Round } from './round.js';
import { prepareBacklog, serviceUrlOf, topicOf, type Backlog } from './setup.js';

/** The browser's polling interval. A round lasts at most this long, and includes one request for each view. */
const POLL_MS = 2_000;
const VIEWS = ['overview', 'handler?handler=worker'];
const BASELINE = 'no dashboard';

const withDashboard: Consume = async (serviceUrl, topicName, round) => {
  const token = randomUUID();
  const plugin = dashboard({ port: 0, token });
  const polled = round.started.then(() => Promise.all(VIEWS.map((view) => poll(`${plugin.url}api/${view}`, token))));
  await Promise.all([handler({}, { plugins: [plugin] })(serviceUrl, topicName, round), polled]);
};

export const dashboardBenchmarks: readonly Benchmark[] = [
  benchmarkOf({ messages: 200_000, batched: true, keyed: false }),
  benchmarkOf({ messages: 80_000, batched: false, keyed: false }),
  statusBenchmarkOf({ messages: 200_000, batched: true, keyed: false }),
  overviewBenchmark,
];

function benchmarkOf(backlog: Backlog): Benchmark {
  const variant = (name: string, consume: Consume): Variant => ({
    name,
    warmUpRounds: 1,
    measure: async () => {
      const round = new Round(backlog.messages, POLL_MS);
      await consume(serviceUrlOf(0), topicOf(backlog), round);
      return round.result;
    },
  });
  return {
    name: `worker/dashboard/${backlog.batched ? 'batched' : 'unbatched'}`,
    processes: 4,
    rounds: 6,
    prepare: async () => {
      const missing = await prepareBroker();
      if (missing === undefined) await prepareBacklog(backlog);
      return missing;
    },
    variants: [
      variant(BASELINE, handler({})),
      { ...variant('open dashboard', withDashboard), baseline: BASELINE, lessBaseline: true },
    ],
  };
}

/** The cost of `status: true`. Batched input has the least CPU time per message, so an overhead shows most there. */
function statusBenchmarkOf(backlog: Backlog): Benchmark {
  const variant = (name: string, status: boolean): Variant => ({
    name,
    warmUpRounds: 1,
    measure: async () => {
      const round = new Round(backlog.messages);
      await handler({}, { status })(serviceUrlOf(0), topicOf(backlog), round);
      return round.result;
    },
  });
  const reporting = { ...variant('status reports', true), baseline: 'no status', lessBaseline: true };
  const variants = [variant('no status', false), reporting];
  return { ...benchmarkOf(backlog), name: 'worker/status', processes: 3, rounds: 5, variants };
}

function poll(url: string, token: string): Promise<void> {
  return new Promise((resolve, reject) => {
    get(url, { headers: { 'x-pulsework-token': token } }, (response) => {
      if (response.statusCode !== 200) reject(new Error(`${url} answered HTTP ${response.statusCode}`));
      response.resume().on('end', resolve);
    }).on('error', reject);
  });
}
