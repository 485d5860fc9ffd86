// Whether advancing virtual time can still move a workflow on.
import { describe, expect, it } from 'vitest';
import { deferred } from '../../../../src/core/base/waits.js';
import { FakeClock, settlePromises } from '../../../../src/testing.js';
import { CrashableClock } from '../../../../src/testing/faults/crashable-clock.js';
import { hasPendingTimer, waitsOnlyForInput } from '../../../../src/testing/workflow/pending-work.js';

const WORKFLOWS = [{ name: 'order', options: { version: 1 } }] as never;
const EXTENSION = { name: 'pulsework/timeout', eventId: '/timeout/1' };

const order = (fields: object) => ({ name: 'order', id: 'a', version: 1, createdMs: 0, waits: [], ...fields });
const storeWith = (running: readonly object[], inbox: readonly object[] = []) =>
  ({ list: async () => running, inbox: async () => inbox }) as never;

describe('at the time 100, a running workflow has a pending timer only if that is still ahead:', () => {
  it.each<[string, object, object[], boolean]>([
    ['has its timeout ahead', { timeoutMs: 101 }, [], true],
    ['has reached its timeout', { timeoutMs: 100 }, [], false],
    ['sleeps', { waits: [{ untilMs: 101 }] }, [], true],
    ['has reached the end of its sleep', { waits: [{ untilMs: 100 }] }, [], false],
    ['has an extended timeout ahead', { timeoutMs: 50, wakeMs: 101 }, [EXTENSION], true],
    ['has reached its extended timeout', { timeoutMs: 50, wakeMs: 100 }, [EXTENSION], false],
    ['is past its timeout, and wakes for another reason', { timeoutMs: 50, wakeMs: 101 }, [{ name: 'paid' }], false],
    ['has no timeout to extend', { wakeMs: 101 }, [EXTENSION], false],
    ['has a version that this worker lacks', { version: 2, timeoutMs: 101 }, [], false],
  ])('it %s', async (_, fields, inbox, hasTimer) => {
    expect(await hasPendingTimer(storeWith([order(fields)], inbox), WORKFLOWS, 100)).toBe(hasTimer);
  });
});

describe('a workflow waits only for input from the test', () => {
  const [signal, child] = [{ command: 'signal' }, { command: 'child' }];
  const childThat = (wait: object) => order({ id: 'c', parent: { name: 'order', id: 'a' }, waits: [wait] });

  it.each<[string, boolean, object, object[]]>([
    ['waits for a signal', true, { waits: [signal] }, []],
    ['waits for a signal, beside a sleeping child', true, { waits: [signal] }, [childThat({ command: 'sleep' })]],
    ['waits for a child that waits for a signal', true, { waits: [child] }, [childThat(signal)]],
    ['waits for a signal with a timeout', false, { waits: [{ ...signal, untilMs: 1 }] }, []],
    ['has a timeout of its own', false, { waits: [signal], timeoutMs: 1 }, []],
    ['waits for a step', false, { waits: [{ command: 'step' }] }, []],
    ['waits for a child that has yet to start', false, { waits: [child] }, []],
  ])('if it %s: %s', async (_, expected, fields, running) => {
    expect(await waitsOnlyForInput(storeWith(running), WORKFLOWS, order(fields) as never)).toBe(expected);
  });
});

it('a simulated process that has crashed does not continue when the clock stands still', async () => {
  const stopped = Object.assign(new FakeClock(), { waitUnlessStopped: async () => undefined });
  const [alive, crashed] = [new CrashableClock(stopped), new CrashableClock(stopped)];
  const continued: string[] = [];
  crashed.crash();

  for (const [name, clock] of Object.entries({ alive, crashed }))
    void clock.waitUnlessStopped(deferred().promise).then(() => continued.push(name));
  await settlePromises();

  expect(continued).toEqual(['alive']);
});
