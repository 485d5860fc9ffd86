// Cancellations and signals by every route, through freezes, crashes and outages. Each one that was confirmed takes
// effect before any later timer, or becomes a dead letter.
import { Runtime, defineHandler, minutes, seconds, success, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { cancelOn, defineWorkflow, signalOn, type WorkflowClient } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { sampleSize } from '../../support/sample.js';
import { scattered } from '../../support/seeded.js';
import { FreezingFleet, type FreezingWorker } from '../../support/workflow/freezing-fleet.js';

const SEEDS = Array.from({ length: sampleSize(2, 20) }, (_, index) => index + 1);
const ORDER_COUNT = 300;
const DURATION_S = 600;
/** A broker hands on the messages of a consumer that is silent for longer. */
const MAX_FREEZE_S = 60;
const EVENTS = 'pulsework-workflow-order';
const ROUTES = ['worker', 'client', 'event topic', 'trigger'] as const;
const FAULTS = ['freeze', 'freeze', 'crash', 'store', 'broker'] as const;
const DEAD_LETTER_TOPICS = [`${EVENTS}-pulsework-workflows-DLQ`, `cancel-${EVENTS}-DLQ`, `signal-${EVENTS}-DLQ`];

interface Request {
  readonly id: string;
  readonly kind: 'cancel' | 'signal';
  readonly route: (typeof ROUTES)[number];
  readonly dueMs: number;
  confirmedMs?: number;
}

const shipped = new Set<string>();
const byPayload = { id: ({ payload }: { payload: string }) => payload };
const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.number(),
  triggers: [
    cancelOn(topic('cancel', { payload: z.string() }), byPayload),
    signalOn(topic('signal', { payload: z.string() }), { ...byPayload, signal: 'withdraw' }),
  ],
  async run(flow, coolingOffMs) {
    const { winner } = await flow.race({ withdrawn: flow.signal('withdraw'), due: flow.sleep('wait', coolingOffMs) });
    if (winner === 'due') await flow.step('ship', () => void shipped.add(flow.id));
  },
});

function send(fleet: FreezingFleet, api: Pick<WorkflowClient, 'cancel' | 'signal'>, { id, kind, route }: Request) {
  if (route === 'trigger') return fleet.publish(kind, id, id);
  if (route !== 'event topic') return kind === 'cancel' ? api.cancel(order, id) : api.signal(order, id, 'withdraw', id);
  const signal = kind === 'signal' && { name: 'withdraw', payload: id };
  return fleet.publish(EVENTS, { v: 1, id, kind, eventId: 'e', ...signal }, id);
}

/** Begins a fault, and returns the function that ends it. */
function beginFault(fleet: FreezingFleet, workers: FreezingWorker[], fault: (typeof FAULTS)[number], index: number) {
  const worker = workers[index]!;
  if (fault === 'freeze') return (worker.freeze(), async () => worker.thaw());
  if (fault === 'store') return ((fleet.isStoreDown = true), async () => void (fleet.isStoreDown = false));
  if (fault === 'broker') return (fleet.setBrokerDown(true), async () => fleet.setBrokerDown(false));
  worker.crash();
  return async () => void (workers[index] = await fleet.startWorker([order]));
}

interface Lane {
  nextS: number;
  fault?: (typeof FAULTS)[number] | undefined;
  end?: (() => Promise<void>) | undefined;
}

/** Two sequences of faults, which overlap. Each has its own worker. */
class FaultLanes {
  readonly #lanes: Lane[];

  constructor(
    readonly fleet: FreezingFleet,
    readonly workers: FreezingWorker[],
    readonly below: (limit: number) => number,
  ) {
    this.#lanes = [{ nextS: below(60) }, { nextS: below(60) }];
  }

  get isActive(): boolean {
    return this.#lanes.some(({ end }) => end !== undefined);
  }

  async advanceTo(second: number): Promise<void> {
    for (const [index, lane] of this.#lanes.entries()) {
      if (second < lane.nextS) continue;
      const other = this.#lanes[1 - index]?.fault;
      const outage = other === 'store' || other === 'broker' ? other : undefined;
      if (lane.end === undefined) this.#begin(index, second, outage);
      // A worker cannot start during an outage.
      else if (lane.fault !== 'crash' || outage === undefined) {
        await lane.end();
        this.#lanes[index] = { nextS: second + 15 + this.below(45) };
      }
    }
  }

  #begin(index: number, second: number, outage: Lane['fault']): void {
    const fault = FAULTS[this.below(FAULTS.length)]!;
    if (second >= DURATION_S || fault === outage) return;
    const nextS = second + 1 + this.below(fault === 'freeze' ? MAX_FREEZE_S : 150);
    this.#lanes[index] = { fault, nextS, end: beginFault(this.fleet, this.workers, fault, index) };
  }
}

async function deadLetterKeys({ broker, clock }: FreezingFleet): Promise<Set<string | undefined>> {
  const keys = new Set<string | undefined>();
  const handlers = DEAD_LETTER_TOPICS.map((name) =>
    defineHandler({
      ...{ name, source: topic(name), subscription: 'reader', initialPosition: 'earliest' },
      handle: ({ key }) => (keys.add(key), success()),
    }),
  );
  const runtime = await Runtime.start({ transport: embedded({ broker }), handlers });
  await clock.advanceBy(seconds(1));
  await Promise.all([runtime.close(), clock.advanceBy(seconds(1))]);
  return keys;
}

it.each(SEEDS)('every confirmed request counts with seed %i', async (seed) => {
  shipped.clear();
  const random = scattered(seed);
  const below = (limit: number) => Math.floor(random() * limit);
  const pick = <T>(items: readonly T[]) => items[below(items.length)] as T;
  const fleet = Object.assign(new FreezingFleet(), { hasPositions: seed % 3 !== 0 });
  const { clock } = fleet;
  const workers: FreezingWorker[] = [];
  for (let n = 0; n < 3; n++) workers.push(await fleet.startWorker([order]));
  const client = await fleet.connectClient([order]);
  const startMs = clock.now();

  const requestsBySecond = new Map<number, Request[]>();
  for (let n = 0; n < ORDER_COUNT; n++) {
    const dueS = 60 + below(DURATION_S - 60);
    const id = `order-${n}`;
    await client.start(order, { id, input: seconds(dueS) });
    // One request in five comes too late, and one order in ten has none.
    const request = {
      id,
      kind: pick(['cancel', 'signal'] as const),
      route: pick(ROUTES),
      dueMs: startMs + seconds(dueS),
    };
    if (n % 10 !== 0) requestsBySecond.getOrInsert(dueS - 40 + below(50), []).push(request);
  }
  await clock.advanceBy(0);

  const faults = new FaultLanes(fleet, workers, below);
  for (let second = 0; second < DURATION_S + 10 || faults.isActive; second++) {
    await faults.advanceTo(second);
    for (const request of requestsBySecond.get(second) ?? []) {
      const api = request.route === 'worker' ? pick(workers).workflows : client;
      send(fleet, api, request).then(
        () => (request.confirmedMs = clock.now()),
        () => undefined,
      );
    }
    await clock.advanceBy(seconds(1));
  }
  await clock.advanceBy(minutes(6));

  const letters = await deadLetterKeys(fleet);
  const confirmed = [...requestsBySecond.values()].flat().filter(({ confirmedMs }) => confirmedMs !== undefined);
  const ignored = confirmed.filter(({ id }) => shipped.has(id));
  expect(ignored.filter(({ confirmedMs = 0, dueMs }) => confirmedMs < dueMs)).toEqual([]);
  expect(ignored.filter(({ id, kind }) => kind === 'signal' && !letters.has(id))).toEqual([]);
  expect(await fleet.store.list({ name: 'order', status: 'running', limit: 1 })).toEqual([]);
  expect(confirmed.length).toBeGreaterThan(ORDER_COUNT / 4);
  expect(shipped.size).toBeGreaterThanOrEqual(ORDER_COUNT / 10);
});
