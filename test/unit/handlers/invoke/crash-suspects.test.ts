// Messages that may have caused a crash run alone, and no message waits indefinitely.
import { FakeClock, memoryAttemptStore } from 'pulsework/testing';
import * as fc from 'fast-check';
import { beforeEach, describe, expect, it, vi } from 'vitest';
import {
  CrashIsolationGate,
  crashIsolationGateOf,
  type RunPermit,
} from '../../../../src/handlers/invoke/crash-suspects.js';

/** Runs on a clock: what started and ended when, in order. */
class Runs {
  readonly clock = new FakeClock(0);
  readonly gate = new CrashIsolationGate();
  readonly log: string[] = [];
  readonly running = new Map<string, boolean>();
  /** Most that ran at once beside a suspect; must stay 0. */
  besideSuspects = 0;
  mostTogether = 0;

  come(key: string, { suspect = false, forMs = 100 } = {}): RunPermit {
    return this.gate.requestPermit(suspect, (pass) => {
      this.running.set(key, suspect);
      this.mostTogether = Math.max(this.mostTogether, this.running.size);
      if ([...this.running.values()].includes(true)) {
        this.besideSuspects = Math.max(this.besideSuspects, this.running.size - 1);
      }
      this.log.push(`${key} starts at ${this.clock.now()}`);
      this.clock.setTimer(forMs, () => {
        this.running.delete(key);
        pass.release();
      });
    });
  }
}

describe('scheduling of crash suspects (deliveries that were running during a crash)', () => {
  let runs: Runs;
  beforeEach(() => {
    runs = new Runs();
  });

  it('runs ordinary deliveries concurrently without delay', () => {
    runs.come('a');
    runs.come('b');

    expect(runs.log).toEqual(['a starts at 0', 'b starts at 0']);
  });

  it('starts a suspect immediately if nothing else is running, and starts other deliveries only after it finishes', async () => {
    runs.come('suspect', { suspect: true });
    runs.come('a');
    runs.come('b');
    expect([...runs.running.keys()]).toEqual(['suspect']);
    expect(runs.gate.waitingCount).toBe(2);
    await runs.clock.advanceBy(1_000);

    expect(runs.log).toEqual(['suspect starts at 0', 'a starts at 100', 'b starts at 100']);
    expect(runs.gate.waitingCount).toBe(0);
  });

  it('starts a suspect only after all running deliveries have finished', async () => {
    runs.come('short', { forMs: 50 });
    runs.come('long', { forMs: 400 });
    runs.come('suspect', { suspect: true });
    await runs.clock.advanceBy(1_000);

    expect(runs.log.at(-1)).toBe('suspect starts at 400');
  });

  it('does not let later deliveries overtake a waiting suspect', async () => {
    runs.come('long', { forMs: 400 });
    runs.come('suspect', { suspect: true });
    runs.come('later', { forMs: 10 });
    await runs.clock.advanceBy(1_000);

    expect(runs.log).toEqual(['long starts at 0', 'suspect starts at 400', 'later starts at 500']);
  });

  it('runs the deliveries between two suspects concurrently', async () => {
    runs.come('suspect 1', { suspect: true });
    runs.come('a');
    runs.come('b');
    runs.come('suspect 2', { suspect: true });
    runs.come('c');
    await runs.clock.advanceBy(1_000);

    expect(runs.log).toEqual([
      'suspect 1 starts at 0',
      'a starts at 100',
      'b starts at 100',
      'suspect 2 starts at 200',
      'c starts at 300',
    ]);
  });

  it('runs suspects one at a time', async () => {
    for (const key of ['1', '2', '3']) runs.come(key, { suspect: true });
    await runs.clock.advanceBy(1_000);

    expect(runs.log).toEqual(['1 starts at 0', '2 starts at 100', '3 starts at 200']);
  });

  it('starts the deliveries queued behind a waiting suspect when that suspect is removed from the queue', async () => {
    runs.come('long', { forMs: 400 });
    const suspect = runs.come('suspect', { suspect: true });
    runs.come('later');
    suspect.release();
    await runs.clock.advanceBy(1_000);

    expect(runs.log).toEqual(['long starts at 0', 'later starts at 0']);
  });

  it('starts nothing beside a running suspect when an earlier delivery calls release() twice', async () => {
    const a = runs.come('a', { forMs: 300 });
    runs.come('b', { forMs: 300 });
    runs.come('suspect', { suspect: true });
    await runs.clock.advanceBy(300);
    a.release();
    runs.come('c');

    expect(runs.log).toEqual(['a starts at 0', 'b starts at 0', 'suspect starts at 300']);
  });

  it('starts the next delivery at once if a suspect releases its permit inside its start callback', () => {
    const gate = new CrashIsolationGate();
    gate.requestPermit(true, (pass) => pass.release());
    const start = vi.fn();

    gate.requestPermit(false, start);

    expect(start).toHaveBeenCalledOnce();
  });

  it('starts all 20,000 waiting deliveries without a stack overflow when each finishes synchronously', () => {
    const gate = new CrashIsolationGate();
    const suspect = gate.requestPermit(true, () => undefined);
    let ended = 0;
    for (let n = 0; n < 20_000; n++) {
      gate.requestPermit(n % 2 === 0, (pass) => {
        ended += 1;
        pass.release();
      });
    }
    suspect.release();

    expect(ended).toBe(20_000);
    expect(gate.waitingCount).toBe(0);
  });

  it('runs suspects alone and every delivery exactly once, under random arrivals', async () => {
    const come = fc.record({ suspect: fc.boolean(), atMs: fc.nat(500), forMs: fc.nat(200), withdrawn: fc.boolean() });
    await fc.assert(
      fc.property(fc.array(come, { maxLength: 40 }), async (arrivals) => {
        const mix = new Runs();
        const expected = arrivals.map((arrival, n) => ({ ...arrival, key: `${n}` }));
        for (const { key, atMs, suspect, forMs, withdrawn } of expected) {
          mix.clock.setTimer(atMs, () => {
            const pass = mix.come(key, { suspect, forMs });
            if (withdrawn && !mix.running.has(key)) pass.release();
          });
        }
        await mix.clock.advanceBy(500 + 40 * 200);

        const started = mix.log.map((line) => line.split(' ')[0]);
        expect(mix.besideSuspects).toBe(0);
        expect(new Set(started).size).toBe(started.length);
        expect(expected.filter(({ key, withdrawn }) => !withdrawn && !started.includes(key))).toEqual([]);
        expect(mix.gate.waitingCount).toBe(0);
        // Without suspects nobody ever waits.
        if (arrivals.every(({ suspect }) => !suspect)) expect(started).toHaveLength(arrivals.length);
      }),
      { seed: 20261130, numRuns: 60 },
    );
  });

  it('is shared by all runtimes that use the same attempt store', () => {
    const store = memoryAttemptStore();

    expect(crashIsolationGateOf(store)).toBe(crashIsolationGateOf(store));
    expect(crashIsolationGateOf(store)).not.toBe(crashIsolationGateOf(memoryAttemptStore()));
  });
});
