// Checks that handlers report a lack of progress during faults, and recover completely once the faults have ended.
import type { SubscriptionHealth } from '../../../src/index.js';
import type { Campaign } from '../campaign.js';
import { fewerSteps, smallest } from '../shrink.js';
import { LONG_WAIT_MS, generateProgram, type Program } from './program.js';
import { LivenessWorld, type Job } from './world.js';

/** A few of the longest backoffs, which are a minute each. */
const RECOVERY_MS = 240_000;
const FRESH_JOBS = 3;
const MAX_SHRINK_RUNS = 150;

export const livenessCampaign: Campaign = {
  name: 'liveness',
  says: 'random handler options under outages, hung and long runs, rejected publishes and drains; every pause must be reported and end',
  defaultRuns: 5_000,
  async run(seed) {
    const program = generateProgram(seed);
    if ((await violationsOf(program)).length === 0) return [];
    const violates = async (smaller: Program): Promise<boolean> => (await violationsOf(smaller)).length > 0;
    const shrunk = await smallest(program, fewerSteps, violates, MAX_SHRINK_RUNS);
    return [...(await violationsOf(shrunk)), `in ${JSON.stringify(shrunk)}`];
  },
};

export async function violationsOf({ setting, steps }: Program): Promise<string[]> {
  const world = new LivenessWorld(setting);
  const violations: string[] = [];
  await world.start();
  for (const step of steps) {
    await world.take(step);
    if (step.kind === 'wait' && step.ms === LONG_WAIT_MS) violations.push(...silentStalls(world));
  }

  world.endFaults();
  violations.push(...(await idleSlots(world, setting)));
  world.endLongJobs();
  await advanceUntil(world, () => leftovers(world).length === 0);
  violations.push(...leftovers(world));
  for (const { id, end, mayFail } of world.jobs) {
    if (end === 'dead-letter' && !mayFail) violations.push(`job ${id} was dead-lettered although it never failed`);
  }
  for (const handler of world.overtakers) violations.push(`handler ${handler} overtook its own waiting output`);

  world.drainAll();
  if (!(await advanceUntil(world, () => world.unfinishedDrainCount === 0))) violations.push('a drain did not end');
  return violations;
}

function* silentStalls(world: LivenessWorld): Generator<string> {
  for (const [handler, lastProgressMs] of world.lastProgressMs.entries()) {
    const isWaiting = world.jobs.some((job) => job.handler === handler && job.end === undefined);
    const isWorking = world.clock.now() - lastProgressMs < LONG_WAIT_MS || slowRunCount(world, handler) > 0;
    if (isWaiting && !isWorking && healthOf(world, handler).every(({ state }) => state === 'running')) {
      yield `handler ${handler} makes no progress, but its health is "running"`;
    }
  }
}

/** While long jobs still run, new jobs of other keys must get the free slots. */
async function idleSlots(world: LivenessWorld, { handlers }: Program['setting']): Promise<string[]> {
  if (world.slowRuns.size === 0) return [];
  const fresh: Job[] = [];
  for (const handler of handlers.keys()) {
    for (let i = 0; i < FRESH_JOBS; i++) fresh.push(await world.publish(handler, `fresh-${i}`));
  }
  const mayWait = (handler: number): boolean => {
    const { concurrency, ordering, maxHeld, maxHeldBytes } = handlers[handler]!.options;
    // Messages that queue behind a long job may fill a small limit.
    const holdsUpOtherKeys =
      ordering === 'partition' || (ordering === 'key' && (maxHeld ?? maxHeldBytes) !== undefined);
    return slowRunCount(world, handler) >= (holdsUpOtherKeys ? 1 : concurrency);
  };
  const waiting = (): Job[] => fresh.filter(({ handler, end }) => end === undefined && !mayWait(handler));
  await advanceUntil(world, () => waiting().length === 0);
  return [
    ...new Set(waiting().map(({ handler }) => `handler ${handler} leaves slots idle: ${summaryOf(world, handler)}`)),
  ];
}

function leftovers(world: LivenessWorld): string[] {
  return [...world.lastProgressMs.keys()].flatMap((handler) => {
    const unfinished = world.jobs.filter((job) => job.handler === handler && job.end === undefined).length;
    const backlog = world.broker.stats(`jobs-${handler}`).subscriptions.get('s')?.backlog;
    if (unfinished > 0 || backlog !== 0) {
      return `handler ${handler} has ${unfinished} unfinished jobs and a backlog of ${backlog}: ${summaryOf(world, handler)}`;
    }
    const isHealthy = healthOf(world, handler).every(({ state }) => state === 'running');
    return isHealthy ? [] : `handler ${handler} has finished, but is not healthy: ${summaryOf(world, handler)}`;
  });
}

async function advanceUntil({ clock }: LivenessWorld, isDone: () => boolean): Promise<boolean> {
  const endMs = clock.now() + RECOVERY_MS;
  do await clock.advanceBy(5_000);
  while (!isDone() && clock.now() < endMs);
  return isDone();
}

function slowRunCount({ slowRuns }: LivenessWorld, handler: number): number {
  return [...slowRuns].filter((run) => run.handler === handler).length;
}

function healthOf({ workers }: LivenessWorld, handler: number): SubscriptionHealth[] {
  return workers.map((worker) => worker.health()[handler]!);
}

function summaryOf(world: LivenessWorld, handler: number): string {
  const describe = ({ state, reason, running, kept, deliveryPause }: SubscriptionHealth): string =>
    JSON.stringify({ state, reason, running, kept, breaker: deliveryPause?.state });
  return healthOf(world, handler).map(describe).join(', ');
}
