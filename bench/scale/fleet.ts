// The process of one `scale` measurement. Each worker has its own runtime, pool and stores. All share an embedded broker.
import { once } from 'node:events';
import pg from 'pg';
import type { Logger, Runtime, Transport } from '../../src/index.js';
import { loadEntryPoint, type Build } from '../harness/builds.js';
import type { Measurement } from '../harness/variant.js';
import { measureBursts, measureRate, pause, type Call } from './load.js';
import { SHAPES, type Host } from './shapes.js';
import { ClientWithoutServerTimeouts, slowClock } from './slow-time.js';

export interface FleetSettings {
  readonly shape: string;
  readonly build: Build;
  readonly workers: number;
  readonly slowdown: number;
  readonly url: string;
}

const PUBLISH_MS = 5;
const STEP_MS = 5;
/** In real time, the code must be compiled first, and the machine's noise must even out. */
const REAL_TIMING = { warmUpMs: 3_000, windowMs: 4_000 };
const PROBE_INTERVAL_MS = 5;

process.on('disconnect', () => process.exit());
const { shape: shapeName, build, workers, slowdown, url } = JSON.parse(process.argv[2] ?? '') as FleetSettings;
const shape = SHAPES[shapeName];
if (shape === undefined) throw new Error(`no shape ${shapeName}`);
const isRealTime = slowdown === 1;
const api = {
  ...(await loadEntryPoint('index', build)),
  ...(await loadEntryPoint('postgres', build)),
  ...(await loadEntryPoint('workflow', build)),
};
const { embedded } = await loadEntryPoint('embedded', build);
const clock = isRealTime ? api.systemClock : slowClock(slowdown);
// Some timers use the system clock whatever the options say.
Object.assign(api.systemClock, clock);
const { broker } = embedded({ clock });
const runtimes: Runtime[] = [];
const arrivals = new Map<string, () => void>();
/** After a failure, the workers would retry, and the figures would be wrong or never come. */
const report = (message: string, fields: { readonly error?: unknown } = {}): void => {
  if (!message.includes('broker is in memory')) console.error(message, fields);
  if (fields.error !== undefined) process.exit(1);
};
const logger: Logger = { debug() {}, info() {}, warn: report, error: report };

function distantBroker(): Transport {
  const transport = embedded({ broker });
  const open = transport.publisher.bind(transport);
  transport.publisher = async (...options) => {
    const publisher = await open(...options);
    const publish = publisher.publish.bind(publisher);
    publisher.publish = (...message) => pause(clock, PUBLISH_MS).then(() => publish(...message));
    return publisher;
  };
  return transport;
}

async function openPool(max: number): Promise<pg.Pool> {
  const Client = isRealTime ? pg.Client : ClientWithoutServerTimeouts;
  const pool = new pg.Pool({ connectionString: url, max, idleTimeoutMillis: 0, Client });
  pool.on('error', (error) => report('a connection failed', { error }));
  for (const client of await Promise.all(Array.from({ length: max }, () => pool.connect()))) client.release();
  return pool;
}

const host: Host = {
  api,
  clock: isRealTime ? undefined : clock,
  source: await api.Runtime.start({ transport: embedded({ broker }), clock, logger, handlers: [] }),
  openPool,
  async startRuntime(options) {
    const runtime = await api.Runtime.start({ transport: distantBroker(), clock, logger, ...options });
    runtimes.push(runtime);
    return runtime;
  },
  work: () => pause(clock, STEP_MS),
  arrival: (id) => new Promise((resolve) => arrivals.set(id, resolve)),
  arrive(id) {
    arrivals.get(id)?.();
    arrivals.delete(id);
  },
};

const probe = await openPool(1);
await probe.query('CREATE TABLE orders (id text)');
const calls: Call[] = [];
while (calls.length < workers) calls.push(await shape.startWorker(host));
process.send?.('ready');
await once(process, 'message');

const timing = isRealTime ? REAL_TIMING : shape;
const callers = Array.from({ length: shape.callers(workers) }, (_, index) => calls[index % workers] as Call);
const relayedCount = (): number => runtimes.reduce((sum, each) => sum + (each.outboxHealth()?.relayed ?? 0), 0);
let callsPerMs: number | undefined;
const { burstPauseMs } = shape;
const load =
  burstPauseMs === undefined
    ? measureRate(clock, callers, timing)
    : measureBursts(clock, callers, timing, burstPauseMs);
const measuring = load.then((rate) => (callsPerMs = rate));
const isMeasuring = (): boolean => callsPerMs === undefined;

await pause(clock, timing.warmUpMs);
const beganMs = clock.elapsedMs();
const relayedBefore = relayedCount();
const roundTrips = { count: 0, totalMs: 0 };
while (isMeasuring()) {
  const sentMs = clock.elapsedMs();
  await probe.query('');
  roundTrips.totalMs += clock.elapsedMs() - sentMs;
  roundTrips.count++;
  await pause(clock, isRealTime ? 10 * PROBE_INTERVAL_MS : PROBE_INTERVAL_MS);
}
const relayed = relayedCount() - relayedBefore;
process.send?.({
  [`ns/${shape.unit}`]: 1e6 / ((await measuring) * (shape.unitsPerCall ?? 1)),
  ...(relayed > 0 &&
    burstPauseMs === undefined && { 'ns/relayed message': ((clock.elapsedMs() - beganMs) * 1e6) / relayed }),
  'µs/round trip': (roundTrips.totalMs * 1e3) / roundTrips.count,
} satisfies Measurement);
