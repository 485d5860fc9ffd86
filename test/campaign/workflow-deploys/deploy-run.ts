// Takes three worker processes through ten deploys with orders in flight, and checks the table of their effects.
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { Runtime, consoleLogger, systemClock } from '../../../src/index.js';
import { wire } from '../../../src/wire.js';
import { scattered } from '../../support/seeded.js';
import { ServiceProcess } from '../kill/service-process.js';
import { CHANGES, TICK_MS, eventsOf, type Change, type WorkerSettings } from './releases.js';

const PROGRAM = 'test/campaign/workflow-deploys/worker-program.ts';
const WORKERS = 3;
const ORDERS_PER_RESTART = 6;
const MAX_WAIT_SECONDS = 60;

interface Effect {
  readonly id: string;
  readonly step: string;
  readonly cents: number;
}

/** Every change is rolled out. One of them first stops halfway, and is rolled back. */
function planDeploys(seed: number): { changes: readonly Change[]; workers: number }[] {
  const random = scattered(seed);
  const order = CHANGES.map((change) => ({ change, rank: random() }))
    .toSorted((a, b) => a.rank - b.rank)
    .map(({ change }) => change);
  return order.flatMap((change, index) => {
    const rollout = { changes: order.slice(0, index + 1), workers: WORKERS };
    if (change !== CHANGES[seed % CHANGES.length]) return [rollout];
    return [{ ...rollout, workers: 2 }, { changes: order.slice(0, index), workers: 2 }, rollout];
  });
}

export async function runDeploys(seed: number, place: Omit<WorkerSettings, 'changes'>) {
  const pool = new pg.Pool({ connectionString: place.postgresUrl });
  const runtime = await Runtime.start({
    transport: wire({ serviceUrl: place.pulsarUrl }),
    handlers: [],
    logger: consoleLogger({ level: 'error' }),
  });
  const publish = (type: string, ids: readonly string[]) =>
    Promise.all(ids.map((id) => runtime.publisher(eventsOf(place.name)).publish({ type, id }, { key: type + id })));
  const readEffects = async () => (await pool.query<Effect>(`SELECT * FROM ${place.name}_effects`)).rows;
  const waitUntil = async (isMet: (effects: Effect[]) => boolean) => {
    for (let i = 0; i < MAX_WAIT_SECONDS * 10 && !isMet(await readEffects()); i++) await sleep(100);
  };
  const started: ServiceProcess[] = [];
  const workers: ServiceProcess[] = [];
  const replace = async (index: number, changes: readonly Change[]) => {
    await workers[index]?.terminate();
    const worker = await ServiceProcess.start({ ...place, changes }, { program: PROGRAM });
    started.push((workers[index] = worker));
    await worker.untilTold('ready');
    if (worker.hasEnded) throw new Error(`a worker did not start: ${(await worker.ended).errors}`);
  };
  const orders: string[] = [];
  const deploys = planDeploys(seed);
  try {
    await pool.query(`CREATE TABLE ${place.name}_effects (id text, step text, cents integer)`);
    for (let index = 0; index < WORKERS; index++) await replace(index, []);
    for (const deploy of deploys) {
      for (let index = 0; index < deploy.workers; index++) {
        await replace(index, deploy.changes);
        await publish('paid', orders.slice(-ORDERS_PER_RESTART));
        const placed = Array.from({ length: ORDERS_PER_RESTART }, (_, i) => `order-${orders.length + i}`);
        orders.push(...placed);
        await publish('placed', placed);
        await publish('packed', placed);
        await waitUntil((effects) => placed.every((id) => effects.some((effect) => effect.id === id)));
      }
    }
    await publish('paid', orders.slice(-ORDERS_PER_RESTART));
    const endMs = systemClock.now();
    await waitUntil((effects) => checkEffects(effects, orders, endMs).length === 0);
    const errors = started.flatMap(({ told }) => told.filter((line) => line.startsWith('error')));
    return {
      deploys: deploys.length,
      orders: orders.length,
      violations: [...checkEffects(await readEffects(), orders, endMs), ...errors],
    };
  } finally {
    await Promise.all([...workers.map((worker) => worker.kill()), runtime.close(), pool.end()]);
  }
}

function checkEffects(effects: readonly Effect[], orders: readonly string[], endMs: number): string[] {
  const centsOf = (id: string, step: string) =>
    effects.filter((each) => each.id === id && each.step === step).map(({ cents }) => cents);
  const violations = orders.flatMap((id) => {
    const quoted = centsOf(id, 'quote');
    const charged = centsOf(id, 'charge');
    return quoted.length === 1 && quoted.join() === charged.join()
      ? []
      : `${id} was quoted [${quoted.join()}] and charged [${charged.join()}]`;
  });
  const ticks = effects.filter(({ step }) => step === 'report').map(({ id }) => Date.parse(id.slice('report@'.length)));
  for (let tickMs = Math.min(endMs, ...ticks); tickMs <= endMs; tickMs += TICK_MS) {
    const count = ticks.filter((each) => each === tickMs).length;
    if (count !== 1) violations.push(`the tick of ${new Date(tickMs).toISOString()} ran ${count} times`);
  }
  return violations;
}
