// The cluster campaign's judges accept a correct run and detect each kind of violation.
import { describe, expect, it } from 'vitest';
import type { FaultRecord, HealthSample } from '../../../campaign/cluster/evidence.js';
import { FAULT_KINDS, planFaults } from '../../../campaign/cluster/faults.js';
import { judgeHealth } from '../../../campaign/cluster/judge-health.js';
import { judgeMessages } from '../../../campaign/cluster/judge-messages.js';

const ON = 'persistent://public/dedup-on';
const OFF = 'persistent://public/dedup-off';

describe("the cluster fault test's check for lost, duplicated and reordered messages", () => {
  const all = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9];
  const correct = {
    inputs: all,
    forwarded: [0, 1, 2, 3, 5, 6, 7, 8],
    'inputs-forward-DLQ': [4, 9],
    ordered: all,
    committed: all,
    relayed: all,
    completed: [0, 3, 6, 9],
  };
  const stored = Object.fromEntries(
    [ON, OFF].flatMap((namespace) =>
      Object.entries(correct).map(([topic, numbers]) => [`${namespace}/${topic}`, numbers]),
    ),
  );
  const judge = (changes: Record<string, number[]>) => judgeMessages({ sent: 10, stored: { ...stored, ...changes } });

  it('reports no violation when every topic holds the expected messages', () => {
    expect(judge({})).toEqual([]);
  });

  it.for(Object.entries(correct).slice(1))(
    'reports a message that is missing from the topic %s',
    ([topic, [first, ...rest]]) => {
      expect(judge({ [`${OFF}/${topic}`]: rest })).toEqual([`${OFF}/${topic}: 1 lost (${first!})`]);
    },
  );

  it('reports a violation when Pulsar stored none of the sent messages', () => {
    expect(judgeMessages({ sent: 1, stored: {} })).toContain(`${ON}/inputs: 1 not stored by Pulsar (0)`);
  });

  it('reports a message that should have succeeded but is in a dead letter topic', () => {
    expect(judge({ [`${ON}/inputs-forward-DLQ`]: [4, 5, 9], [`${ON}/inputs-commit-DLQ`]: [2] })).toEqual([
      `${ON}/inputs-forward-DLQ: 1 unexpected (5)`,
      `${ON}/inputs-commit-DLQ: 1 unexpected (2)`,
    ]);
  });

  it.for([`${ON}/committed`, `${OFF}/committed`, `${ON}/relayed`])('detects a duplicate in %s', (topic) => {
    expect(judge({ [topic]: [...all, 1] })).toEqual([`${topic}: 1 duplicated (1)`]);
  });

  it('allows duplicate messages on topics with at-least-once delivery', () => {
    expect(judge({ [`${ON}/ordered`]: [...all, 1], [`${OFF}/relayed`]: [...all, 1] })).toEqual([]);
  });

  it('reports a loss unless each stored copy of an input message has its own transactional output message', () => {
    expect(judge({ [`${OFF}/inputs`]: [...all, 1], [`${OFF}/committed`]: [...all, 1] })).toEqual([]);
    expect(judge({ [`${OFF}/inputs`]: [...all, 1] })).toEqual([`${OFF}/committed: 1 lost (1)`]);
  });

  it.for([`${ON}/ordered`, `${OFF}/relayed`])('checks the order within each key of %s', (topic) => {
    expect(judge({ [topic]: [7, 6, 5, 4, 3, 2, 1, 0, 9, 8] })).toEqual([]);
    expect(judge({ [topic]: [8, 0, 1, 2, 3, 4, 5, 6, 7, 9] })).toEqual([`${topic}: 1 out of key order (0)`]);
  });
});

describe("the cluster fault test's check of worker health reports during broker faults", () => {
  const kill: FaultRecord = { kind: 'kill', broker: 0, startedAtMs: 10_000, endedAtMs: 50_000, recoveredAtMs: 61_000 };
  const sightings = { [`${ON}/inputs`]: { 7: 11_000 }, [`${ON}/ordered`]: { 7: 60_000 } };

  /** 70 s of samples from a worker that reports a stall between the two times. */
  function reporting(
    worker: number,
    fromMs: number,
    toMs: number,
    changes: Partial<HealthSample> = {},
  ): HealthSample[] {
    return Array.from({ length: 70 }, (_, second) => {
      const atMs = second * 1_000;
      const degraded = atMs >= fromMs && atMs <= toMs;
      const warnedAtMs = atMs >= fromMs ? fromMs : 0;
      return {
        worker,
        namespace: 'public/dedup-on',
        atMs,
        degraded,
        ready: !degraded,
        live: true,
        warnedAtMs,
        ...changes,
      };
    });
  }
  const correct = reporting(0, 16_000, 59_000);
  const judge = (samples: HealthSample[], fault = kill) => judgeHealth({ faults: [fault], samples, sightings });

  it('accepts a gap in message processing if a worker reports itself as stalled for the whole gap', () => {
    expect(judge(correct)).toEqual([]);
  });

  it.for([
    ['reports late', reporting(1, 26_000, 59_000)],
    ['stays ready', reporting(1, 16_000, 59_000, { ready: true })],
    ['is not degraded', reporting(1, 16_000, 59_000, { degraded: false })],
    ['warned only before the fault', reporting(1, 16_000, 59_000, { warnedAtMs: 9_000 })],
  ] as const)('detects a worker that %s', ([, samples]) => {
    expect(judge([...correct, ...samples])).toEqual([
      'kill at 00:00:10: not reported in time by worker 1 (public/dedup-on)',
    ]);
  });

  it('reports a message that is still waiting after the worker stops reporting itself as stalled', () => {
    expect(judge(reporting(0, 16_000, 30_000))).toEqual([
      `${ON}/ordered: input 7 waited 30 s from 00:00:30 with no stall reported`,
    ]);
  });

  it('reports a violation for a long wait with no stall report, unless an earlier message of the same key completed meanwhile', () => {
    const afterResultOf = (n: number) =>
      judgeHealth({
        faults: [],
        samples: [],
        sightings: { [`${ON}/inputs`]: { 8: 0 }, [`${ON}/ordered`]: { [n]: 10_000, 8: 20_000 } },
      });
    const stalled = [`${ON}/ordered: input 8 waited 20 s from 00:00:00 with no stall reported`];

    expect(afterResultOf(0)).toEqual([]);
    expect(afterResultOf(1)).toEqual(stalled);
    expect(afterResultOf(16)).toEqual(stalled);
  });

  it('reports a long-waiting message if the only worker that reported itself as stalled is in another namespace', () => {
    const samples = reporting(0, 16_000, 59_000, { namespace: 'public/dedup-off' });
    expect(judge(samples, { ...kill, kind: 'unload' })).toEqual([
      `${ON}/ordered: input 7 waited 49 s from 00:00:11 with no stall reported`,
    ]);
  });

  it('reports a worker that failed its liveness check, and workers that did not recover from a fault', () => {
    expect(judge(reporting(0, 16_000, 59_000, { live: false }), { ...kill, recoveredAtMs: undefined })).toEqual([
      'kill at 00:00:10: the workers did not recover',
      'worker 0 (public/dedup-on) failed its liveness check',
    ]);
  });
});

it('the cluster campaign plans one fault of each kind, determined by the seed', () => {
  expect(
    planFaults(1)
      .map(({ kind }) => kind)
      .sort(),
  ).toEqual(FAULT_KINDS.toSorted());
  expect(planFaults(1)).toEqual(planFaults(1));
  expect(planFaults(1)).not.toEqual(planFaults(2));
});
