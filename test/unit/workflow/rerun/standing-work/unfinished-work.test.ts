// How a retry treats the steps and children that had no result when their run ended.
import { describe, expect, it } from 'vitest';
import type { JournalEntry } from '../../../../../src/core/formats/workflow-journal.js';
import { cutAtStart, findCut } from '../../../../../src/workflow/rerun/cut.js';
import { findKeptKeys } from '../../../../../src/workflow/rerun/kept-keys.js';
import { findOwnWork } from '../../../../../src/workflow/rerun/standing-work.js';
import {
  TIMED_OUT,
  attempted,
  builtRun,
  completed,
  failed,
  issued,
  marker,
  retried,
} from '../../../../support/workflow/built-runs.js';

const keyOf = (run: ReturnType<typeof builtRun>) => findKeptKeys(run, findCut(run), false).get(0);
const CHARGE = issued(0, 'step', 'charge');
const UNDO = issued(1, 'compensate', 'charge', { undoes: 0 });

describe('the idempotency key of a step', () => {
  const keyAfter = (entries: JournalEntry[], format = 4, fields = {}) =>
    keyOf(builtRun('terminated', [marker({ format }), CHARGE, ...entries], [], fields));
  const sent = attempted(0, { sent: true });
  const receipt = (fields = {}) => marker({ receipt: { at: 0, attempt: 1, ...fields } });

  it.each<[string, JournalEntry[], boolean]>([
    ['is running', [attempted(0)], true],
    ['is in its backoff', [attempted(0), retried(0)], true],
    ['has not begun', [], false],
    ['has completed', [attempted(0), completed(0)], false],
    ['has failed', [attempted(0), failed(0)], true],
    ['has refused its work', [attempted(0), failed(0, { isRefusal: true })], false],
    ['has a compensation for a late result', [attempted(0), retried(0), UNDO, attempted(1)], false],
  ])('that %s at a termination is kept only if its effect is unknown', (_, entries, isKept) => {
    expect(keyAfter(entries) !== undefined).toBe(isKept);
  });

  it('is kept after a cancellation too, but not for a child', () => {
    const child = builtRun('terminated', [marker(), issued(0, 'child', 'part'), attempted(0)]);
    const cancelled = builtRun('cancelled', [marker(), CHARGE, attempted(0)]);

    expect([child, cancelled].map((run) => keyOf(run) !== undefined)).toEqual([false, true]);
  });

  it('depends on the seed, except in the first journal format', () => {
    const keysIn = (format: number) => new Set(['x', 'y'].map((seed) => keyAfter([sent], format, { seed })!.key)).size;

    expect([keysIn(1), keysIn(2)]).toEqual([1, 2]);
  });

  it('comes with the address that a late reply to its request has', () => {
    expect(keyAfter([attempted(0)])?.requests).toEqual([]);
    expect(keyAfter([sent], 3)?.requests).toEqual([{ run: 1, at: 0 }]);
    expect(keyAfter([sent], 4)?.requests).not.toEqual(keyAfter([sent], 4, { seed: 'other' })?.requests);
  });

  it.each<[string, JournalEntry[], true | undefined]>([
    ['has no receipt', [], undefined],
    ['has a receipt', [receipt()], true],
    ['has only the receipt of another step', [receipt({ at: 1 })], undefined],
    ['has timed out after its receipt', [receipt(), retried(0, { error: TIMED_OUT })], true],
    ['has failed after its receipt', [receipt(), retried(0)], undefined],
    ['has had its receipt taken back', [receipt(), receipt({ isAnswered: true })], undefined],
    ['runs beside a step that has failed', [receipt(), retried(1)], true],
    ['has a receipt for its second attempt', [retried(0), receipt({ attempt: 2 })], true],
  ])('that %s is marked as begun only if a handler may still run', (_, entries, hasBegun) => {
    expect(keyAfter([sent, ...entries])?.hasBegun).toBe(hasBegun);
  });
});

describe('the work of a run that starts over', () => {
  function workOf(entries: JournalEntry[]) {
    const run = builtRun('failed', [marker(), ...entries]);
    return findOwnWork(run, cutAtStart(run), { kind: 'retry' });
  }
  const FAILED = [CHARGE, attempted(0), failed(0)];

  it.each<[string, JournalEntry[], string[]]>([
    ['has failed', FAILED, ['may have had its effect']],
    ['is in its backoff', [CHARGE, attempted(0), retried(0)], ['may have had its effect']],
    ['has completed', [CHARGE, attempted(0), completed(0)], ['has finished']],
    ['is being compensated', [...FAILED, UNDO, attempted(1)], ['has an unfinished compensation']],
    ['is compensated', [...FAILED, UNDO, attempted(1), completed(1)], []],
    ['has not begun', [CHARGE], []],
    ['has refused its work', [CHARGE, attempted(0), failed(0, { isRefusal: true })], []],
  ])('has a step that %s only if its effect may stand', (_, entries, states) => {
    expect(workOf(entries).standing.map(({ state }) => state)).toEqual(states);
  });

  it('leaves an attached child to its own history, and doubts the start of a detached one', () => {
    const { standing, children } = workOf([
      issued(0, 'child', 'part', { child: 'a' }),
      issued(1, 'child', 'part', { child: 'b', awaits: 'start' }),
    ]);

    expect(children).toMatchObject([{ key: { name: 'part', id: 'a' } }]);
    expect(standing).toMatchObject([{ at: 1, state: 'may have had its effect' }]);
  });
});
