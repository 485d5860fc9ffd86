// Downtime may let a late call win, let a scope expire, or change the order of two calls. It must never lose a call that
// came in time, cut a timer short, or run a step after a confirmed stop.
import { minutes, seconds } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { describe, expect, it } from 'vitest';
import { running, startFleet } from '../../stories/support/story.js';
import { sampleSize } from '../../support/sample.js';
import { scattered } from '../../support/seeded.js';
import {
  calls,
  generateProgram,
  programWorkflow,
  type Call,
  type Decision,
  type Effect,
  type Program,
} from './downtime-programs.js';
import { publishingClient } from '../../support/workflow/published-calls.js';

const SEED = 1;
const PROGRAM_COUNT = sampleSize(12, 60);
const FROM_MS = minutes(10);
const TO_MS = minutes(25);
/** Each program has ended by then, even if the downtime delayed it. */
const END_MS = minutes(110);

/** Each begins a downtime, and returns the function that ends it. */
const DOWNTIMES = {
  none: () => () => undefined,
  async 'all workers are down'(fleet) {
    await fleet.scale(0);
    return () => fleet.scale(2);
  },
  'the store is down': (fleet) => fleet.isolateDatabase(),
  async 'the store is down, and the workers crash'(fleet) {
    const reconnect = fleet.isolateDatabase();
    await fleet.advanceBy(seconds(5));
    for (const worker of fleet.workers) worker.crash();
    return async () => {
      reconnect();
      for (const worker of fleet.workers) await worker.restart();
    };
  },
  'the broker is down': (fleet) => fleet.isolateBroker(),
  async 'the type is paused'(fleet) {
    await fleet.workflows.pauseType('program');
    return () => fleet.workflows.resumeType('program');
  },
} satisfies Record<string, (fleet: TestFleet) => (() => unknown) | Promise<() => unknown>>;

async function runPrograms(downtime: keyof typeof DOWNTIMES) {
  const random = scattered(SEED);
  const programs = Array.from({ length: PROGRAM_COUNT }, (_, index) => generateProgram(`p${index}`, random));
  const effects: Effect[] = [];
  const workflow = programWorkflow((effect) => effects.push({ ...effect, atMs: now() }));
  const fleet = await startFleet({ ...running(workflow), status: false }, { workers: 2 });
  const api = await fleet.connectClient([workflow]);
  const zeroMs = fleet.clock.now();
  const now = (): number => fleet.clock.now() - zeroMs;

  function send({ waits }: Program, { kind, id, name }: Call): Promise<unknown> {
    if (kind === 'start') return api.start(workflow, { id, input: { waits } });
    if (kind === 'replace') return api.start(workflow, { id, input: { waits: [] }, ifRunning: 'replace' });
    const isStoreDown = downtime.startsWith('the store') && now() >= FROM_MS && !hasEnded;
    const caller = isStoreDown ? publishingClient(fleet.broker) : api;
    if (kind === 'cancel') return caller.cancel(workflow.name, id);
    if (kind === 'signal') return caller.signal(workflow.name, id, name, true, { requireRunning: false });
    return fleet.publish(calls, { kind, id, name }, { key: id });
  }

  let end: () => unknown;
  let hasEnded = false;
  const timetable = [
    ...programs.flatMap((program) => program.calls.map((call) => ({ ...call, act: () => send(program, call) }))),
    { atMs: FROM_MS, act: async () => (end = await DOWNTIMES[downtime](fleet)) },
    { atMs: TO_MS, act: () => ((hasEnded = true), end()) },
  ];
  for (const { atMs, act } of timetable.toSorted((a, b) => a.atMs - b.atMs)) {
    await fleet.advanceBy(Math.max(0, atMs - now()));
    await act();
  }
  while (now() < END_MS && (await api.list({ status: 'running' })).length > 0) await fleet.advanceBy(minutes(5));

  const runs = [];
  for (const program of programs) {
    const { status, result } = (await api.describe(workflow, program.id))!;
    runs.push({ program, status, result, effects: effects.filter(({ id }) => id === program.id) });
  }
  return runs;
}

function violationsOf({ program, status, result, effects }: Awaited<ReturnType<typeof runPrograms>>[number]): string[] {
  const { id, decisions, stopMs } = program;
  const actual = stopMs === undefined ? ((result ?? []) as Decision[]) : [];
  // After the first different decision, the timetable no longer says which calls are in time.
  const first = actual.findIndex((decision, index) => decision !== decisions[index]);
  return [
    status !== 'completed' && (status !== 'cancelled' || stopMs === undefined) && `${id} is ${status}`,
    actual[first] === 'timeout' && `${id} missed the call of ${JSON.stringify(program.waits[first])}`,
    effects.some(({ atMs }) => atMs > (stopMs ?? Infinity) + seconds(6)) && `${id} ran a step after its stop`,
    effects.some(({ atMs, waitedMs }, index) => atMs - (effects[index - 1]?.atMs ?? 0) < waitedMs) &&
      `${id} cut a timer short`,
  ].filter((violation) => violation !== false);
}

describe('random workflows', () => {
  it('make the planned decisions without downtime', async () => {
    const runs = await runPrograms('none');
    const finished = runs.filter(({ program }) => program.stopMs === undefined);

    expect(runs.flatMap(violationsOf)).toEqual([]);
    expect(finished.map(({ result }) => result)).toEqual(finished.map(({ program }) => program.decisions));
  });

  it.each(Object.keys(DOWNTIMES).slice(1, sampleSize(3, Infinity)) as (keyof typeof DOWNTIMES)[])(
    'miss no call, keep their timers and respect a stop when %s',
    async (downtime) => {
      expect((await runPrograms(downtime)).flatMap(violationsOf)).toEqual([]);
    },
  );
});
