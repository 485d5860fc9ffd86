// Compares a handler that promises an order with a loop that takes one message at a time. Every input must end in its outputs
// or its dead letter. The first calls and the first copies of the outputs must be in order.
import { sleep } from '../../../../src/core/base/async/waits.js';
import { EmbeddedBroker, embedded, memoryMetadataStore } from '../../../../src/embedded.js';
import { jsonCodec, memoryIdempotencyStore, minutes } from '../../../../src/index.js';
import { FakeClock } from '../../../../src/testing.js';
import { INPUTS, PRODUCER_BATCH_SIZE, Scenario } from './scenario.js';
import { Worker, type Surroundings } from './worker.js';

const OUTAGE_MS = 3_000;
/** A Failover consumer becomes active after this delay. */
const ACTIVATION_MS = 1_000;

/** Returns nothing for a correct run. Otherwise describes the failure with as few features as possible. */
export async function checkFeatureScenario(seed: number): Promise<readonly string[]> {
  let scenario = new Scenario(seed);
  let report = await runScenario(scenario);
  if (report.length === 0) return [];
  for (const feature of scenario.features) {
    const smaller = new Scenario(
      seed,
      [...scenario.features].filter((other) => other !== feature),
    );
    const smallerReport = await runScenario(smaller);
    if (smallerReport.length > 0) [scenario, report] = [smaller, smallerReport];
  }
  return [
    `seed ${seed}, ${scenario.mode.type}, ordering ${scenario.mode.ordering}: ${[...scenario.features].join(' ')}`,
    ...report,
  ];
}

async function runScenario(scenario: Scenario): Promise<string[]> {
  const clock = new FakeClock();
  const broker = new EmbeddedBroker({ clock, transactions: { store: memoryMetadataStore() } });
  const startMs = clock.now() + ACTIVATION_MS;
  const story: string[] = [];
  const world: Surroundings = {
    scenario,
    clock,
    broker,
    keys: memoryIdempotencyStore(),
    handled: [],
    violations: [],
    counts: new Map(),
    note: (event) => void story.push(`${clock.now() - startMs} ${event}`),
    isDuring(fault) {
      const sinceMs = clock.now() - startMs - scenario.startMsOf(fault);
      return scenario.has(fault) && sinceMs >= 0 && sinceMs < OUTAGE_MS;
    },
  };
  const outputs = await follow(broker, 'out');
  const letters = await follow(broker, 'in-s-DLQ');
  const worker = await new Worker(world).start();
  await clock.advanceBy(ACTIVATION_MS);
  let areEventsOver = false;
  void causeEvents(world, worker).then(() => (areEventsOver = true));
  await publishInputs(world);

  const { goodInputs } = scenario;
  const expected = goodInputs.flatMap((n) => scenario.outputsOf(n));
  const mayKeepBacklog = scenario.has('transactional') && scenario.has('batchedInput');
  const isComplete = () =>
    areEventsOver &&
    new Set(outputs).size === expected.length &&
    new Set([...world.handled, ...letters]).size === INPUTS.length &&
    (mayKeepBacklog || broker.stats('in').subscriptions.get('s')?.backlog === 0);
  while (!isComplete() && clock.now() - startMs < minutes(10)) await clock.advanceBy(2_000);
  await clock.advanceBy(2_000);

  const { violations, handled } = world;
  if (!isComplete() || letters.some((n) => goodInputs.includes(n))) violations.push(`incomplete: ${outputs.join()}`);
  if (!scenario.mayReorder && !isInOrder(handled, (n) => scenario.queueOf(n))) {
    violations.push(`call order: ${handled.join()}`);
  }
  if (!scenario.mayReorder && !isInOrder(outputs, (n) => scenario.keyOf(Math.floor(n)))) {
    violations.push(`output order: ${outputs.join()}`);
  }
  if (!scenario.mayDuplicate && outputs.length > expected.length) violations.push(`duplicates: ${outputs.join()}`);
  return violations.length === 0 ? [] : [...violations, story.join('; ')];
}

function isInOrder(values: readonly number[], groupOf: (value: number) => string): boolean {
  const firstCopies = [...new Set(values)];
  return firstCopies.every((value, i) =>
    firstCopies.slice(i).every((later) => later >= value || groupOf(later) !== groupOf(value)),
  );
}

async function publishInputs({ scenario, broker, clock }: Surroundings): Promise<void> {
  const messages = INPUTS.map((n) => ({ payload: jsonCodec.encode(n), key: scenario.keyOf(n), properties: {} }));
  while (messages.length > 0) {
    if (scenario.has('batchedInput')) await broker.publishBatch('in', messages.splice(0, PRODUCER_BATCH_SIZE));
    else await broker.publish('in', messages.shift()!);
    if (scenario.has('trickle')) await clock.advanceBy(Math.floor(scenario.draw(`gap ${messages.length}`) * 50));
  }
}

async function causeEvents(world: Surroundings, first: Worker): Promise<void> {
  const { scenario, clock, broker } = world;
  const startMs = clock.now();
  const events = (['pause', 'unload', 'scaleUp', 'deploy', 'crash'] as const).filter((event) => scenario.has(event));
  let worker = first;
  for (const event of events.sort((a, b) => scenario.startMsOf(a) - scenario.startMsOf(b))) {
    await sleep(clock, Math.max(0, startMs + scenario.startMsOf(event) - clock.now()));
    world.note(event);
    world.counts.set(event, 1);
    const runtime = worker.runtime!;
    if (event === 'unload') broker.unload('in');
    else if (event === 'scaleUp') await new Worker(world).start();
    else if (event === 'pause') {
      runtime.subscription('s', 'in').pause();
      await sleep(clock, scenario.draw('long pause') < 0.3 ? minutes(1) : 200);
      runtime.subscription('s', 'in').resume();
    } else if (event === 'crash') {
      worker.crash();
      worker = await new Worker(world, worker.attempts).start();
    } else {
      worker = await new Worker(world).start();
      if (!(await runtime.drain()).complete) world.violations.push('the shutdown reached its deadline');
    }
  }
}

/** Returns a list that grows with the committed messages of the topic. */
async function follow(broker: EmbeddedBroker, name: string): Promise<number[]> {
  const subscription = await embedded({ broker }).subscribe({
    topics: [`persistent://public/default/${name}`],
    subscription: 'observer',
    consumerName: 'observer',
    type: 'exclusive',
    initialPosition: 'earliest',
    prefetch: 1_000,
  });
  const values: number[] = [];
  const { signal } = new AbortController();
  const receiveAll = async () => {
    for (let message; (message = await subscription.receive(signal));) {
      values.push(Number(jsonCodec.decode(message.payload!)));
    }
  };
  void receiveAll();
  return values;
}
