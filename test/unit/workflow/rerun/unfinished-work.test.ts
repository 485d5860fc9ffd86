// What a retry makes of the steps, children and sleeps that had no result when their run ended.
import { describe, expect, it } from 'vitest';
import type { CommandEntry, JournalEntry, KeptTurn, RunOrigin } from '../../../../src/core/records/workflow-journal.js';
import { findKeptKeys } from '../../../../src/workflow/rerun/kept-keys.js';
import { findOpenSleep } from '../../../../src/workflow/rerun/open-sleep.js';
import { findWorkInDoubt } from '../../../../src/workflow/rerun/steps-in-doubt.js';
import {
  TIMED_OUT,
  attempted,
  builtRun,
  completed,
  failed,
  issued,
  marker,
  retried,
} from '../../../support/workflow/built-runs.js';

const placeOf = ({ place, at }: CommandEntry): number => place ?? at;
const CHARGE = issued(0, 'step', 'charge');
const UNDO = issued(1, 'compensate', 'charge', { undoes: 0 });

describe('the idempotency key of a step', () => {
  const keyAfter = (entries: JournalEntry[], format = 4, fields = {}) =>
    findKeptKeys(builtRun('terminated', [marker({ format }), CHARGE, ...entries], [], fields), placeOf).get(0);
  const sent = attempted(0, { sent: true });
  const receipt = (fields = {}) => marker({ receipt: { at: 0, attempt: 1, ...fields } });

  it.each<[string, JournalEntry[], boolean]>([
    ['is running', [attempted(0)], true],
    ['is in its backoff', [attempted(0), retried(0)], true],
    ['has not begun', [], false],
    ['has completed', [attempted(0), completed(0)], false],
    ['has failed', [attempted(0), failed(0)], false],
    ['has a compensation for a late result', [attempted(0), retried(0), UNDO], false],
  ])('that %s at a termination is kept only if its effect is unknown', (_, entries, isKept) => {
    expect(keyAfter(entries) !== undefined).toBe(isKept);
  });

  it('is not kept after a cancellation, or for a child', () => {
    const child = builtRun('terminated', [marker(), issued(0, 'child', 'part'), attempted(0)]);
    const cancelled = builtRun('cancelled', [marker(), CHARGE, attempted(0)]);

    expect([child, cancelled].map((run) => findKeptKeys(run, placeOf).get(0))).toEqual([undefined, undefined]);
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

describe('the work in doubt', () => {
  const doubtAbout = (entries: JournalEntry[], turns: KeptTurn[] = [], status: 'failed' | 'terminated' = 'failed') =>
    findWorkInDoubt(builtRun(status, [marker(), ...entries]), turns, placeOf);
  const FAILED = [CHARGE, attempted(0), failed(0)];
  const kept: KeptTurn = { key: 0, place: 0, result: failed(0), commands: [] };

  it.each<[string, JournalEntry[], KeptTurn[]?]>([
    ['has failed', FAILED],
    ['is in its backoff', [CHARGE, attempted(0), retried(0)]],
    ['may keep its failure', FAILED, [{ ...kept, isTentative: true }]],
    ['runs again', FAILED, [{ ...kept, result: undefined }]],
  ])('includes a step that %s', (_, entries, turns) => {
    expect(doubtAbout(entries, turns)).toEqual({ stepsInDoubt: ['step "charge"'], childrenInDoubt: [] });
  });

  it.each<[string, JournalEntry[], KeptTurn[]?, 'terminated'?]>([
    ['has not begun', [CHARGE]],
    ['has completed', [CHARGE, attempted(0), completed(0)]],
    ['has refused its work', [CHARGE, attempted(0), failed(0, { isRefusal: true })]],
    ['has a transaction', [CHARGE, attempted(0, { recordedUntilMs: 9 }), failed(0)]],
    ['is being compensated', [...FAILED, UNDO, attempted(1)]],
    ['keeps its failure', FAILED, [kept]],
    ['keeps its key', [CHARGE, attempted(0)], [], 'terminated'],
  ])('leaves out a step that %s', (_, entries, turns, status) => {
    expect(doubtAbout(entries, turns, status).stepsInDoubt).toEqual([]);
  });

  it('includes an attached child, but not a detached one', () => {
    const children = [
      issued(0, 'child', 'part', { child: 'a' }),
      issued(1, 'child', 'part', { child: 'b', awaits: 'start' }),
    ];

    expect(doubtAbout(children).childrenInDoubt).toEqual([{ name: 'part', id: 'a' }]);
  });
});

describe('the sleep that a retry continues', () => {
  const sleep = (at: number, fields = {}) => issued(at, 'sleep', 'period', { atMs: 10, dueMs: 100, ...fields });
  const CANCELLED: JournalEntry = { kind: 'cancelled', atMs: 20 };
  const INHERITED = { place: 7, startMs: 1, dueMs: 50 };
  const RETRY = marker({ note: { kind: 'origin', sleep: INHERITED } as RunOrigin });
  const own = (place: number) => ({ place, startMs: 10, dueMs: 100 });

  it.each<[string, JournalEntry[], object | undefined]>([
    ['was terminated in it', [sleep(0)], own(0)],
    ['began a cleanup after its cancellation', [sleep(0), CANCELLED, issued(1, 'step', 'unlock')], own(0)],
    ['was cancelled before it', [CANCELLED, sleep(0), attempted(9)], undefined],
    ['saw a later step fail', [sleep(0), issued(1, 'step', 'notify'), failed(1)], own(0)],
    ['has finished it', [sleep(0), completed(0)], undefined],
    ['waited for a signal', [issued(0, 'signal', 'paid', { dueMs: 100 })], undefined],
    ['is a retry that had not reached it', [RETRY, { ...CHARGE, place: 3 }], INHERITED],
    ['is a retry that had reached it', [RETRY, sleep(0, { place: 7, dueMs: 50 })], INHERITED],
    ['is a retry that had passed it', [RETRY, sleep(0, { place: 7, dueMs: 50 }), completed(0)], undefined],
    ['is a retry that had corrected its duration', [RETRY, sleep(0, { place: 7 })], own(7)],
    ['is a retry that had taken another path', [RETRY, sleep(0)], own(0)],
  ])('is only one that was still open at the stop: the run %s', (_, journal, expected) => {
    expect(findOpenSleep({ journal }, placeOf)).toEqual(expected);
  });
});
