// Which runs a rehearsal examines closely, and how it says what it has left out.
import { expect, test } from 'vitest';
import {
  addWaitingId,
  readRunSample,
  type WaitingIds,
} from '../../../src/tools/operations/rehearse/projection/run-sample.js';
import { versionsNotChecked } from '../../../src/tools/operations/rehearse/workflows/version-outlooks.js';
import { emptyScanState, type Outlook } from '../../../src/tools/operations/rehearse/workflows/workflow-scan.js';
import { storedRecord } from '../../support/workflow/stored-workflows.js';
import { versionUsage } from './version-usage.js';

const range = (length: number) => Array.from({ length }, (_, n) => n);
const ORDER = { name: 'order', version: 1 };

function waitingIdsOf(signals: readonly string[]): WaitingIds {
  const ids: WaitingIds = {};
  for (const [index, name] of signals.entries()) {
    addWaitingId(ids, storedRecord('order', index, { waits: [{ command: 'signal', name }] }));
  }
  return ids;
}

test.each([
  [10, range(10)],
  [12, [0, 1, 2, 3, 4, 7, 8, 9, 10, 11]],
])('of %i runs at one position, the oldest five and the newest five are kept', (count, kept) => {
  expect(Object.values(waitingIdsOf(range(count).map((n) => `page ${n}`)))).toEqual([kept.map((n) => `w-${n}`)]);
});

test('runs are kept for the first 20 positions', () => {
  const ids = Object.values(waitingIdsOf('abcdefghijklmnopqrstua'.split('')));

  expect([ids.length, ids[0]]).toEqual([20, ['w-0', 'w-21']]);
});

/** @param records newest first */
function storeOf(records: readonly ReturnType<typeof storedRecord>[], changeById: Record<string, object> = {}) {
  const calls = { pages: 0, reads: [] as string[] };
  const runs = {
    async listOutlines({ after, limit }: { after?: (typeof records)[number]; limit: number }) {
      calls.pages += 1;
      const from = after === undefined ? 0 : records.indexOf(after) + 1;
      return records.slice(from, from + limit).filter(({ status }) => status === 'completed');
    },
    async read({ id }: { id: string }) {
      calls.reads.push(id);
      const record = records.find((each) => each.id === id);
      return record && { record, journal: [], inbox: [], ...changeById[id] };
    },
  };
  return { calls, stored: { records: { runs } } as never };
}

test('the sample leaves out the runs that have ended, changed their version, are gone or are very long', async () => {
  const running = { status: 'running', endedMs: undefined } as const;
  const records = [
    storedRecord('order', 0, running),
    storedRecord('order', 1, { status: 'failed' }),
    storedRecord('order', 2, { ...running, version: 2 }),
    storedRecord('order', 3, running),
    storedRecord('order', 4),
    storedRecord('order', 5),
  ];
  const retried = { record: { ...records[5], ...running } };
  const { stored } = storeOf(records, { 'w-3': { omittedJournalBytes: 2 ** 21 }, 'w-5': retried });

  const { waiting, completed } = await readRunSample(ORDER, { here: ['w-0', 'w-1', 'w-2', 'w-3', 'gone'] }, stored);

  expect([waiting, completed].map((runs) => runs.map(({ record }) => record.id))).toEqual([['w-0'], ['w-4']]);
});

test.each([
  [499, 1, 1],
  [1_600, 1, 2],
  [6_000, 2, 10],
])('of %i completed runs of version %i, %i pages are listed', async (count, version, pages) => {
  const { calls, stored } = storeOf(range(count).map((n) => storedRecord('order', -n, { version })));

  await readRunSample(ORDER, {}, stored);

  expect(calls.pages).toBe(pages);
});

test('the latest 150 completed runs are read, and as many that are spread over the earlier ones', async () => {
  const { calls, stored } = storeOf(range(750).map((n) => storedRecord('order', -n)));

  await readRunSample(ORDER, {}, stored);

  expect(calls.reads).toEqual(range(750).flatMap((n) => (n < 150 || n % 4 === 0 ? `w-${-n}` : [])));
});

test.each<[string, Partial<Outlook> | undefined, RegExp[]]>([
  ['is empty for a version without an outlook', undefined, []],
  ['is empty if a completed run was replayed', { completedRuns: 1 }, []],
  [
    'names up to five sources of stored results',
    { completedRuns: 1, resultSources: 'abcde'.split('') },
    [/stored results of a, b, c, d, e$/],
  ],
  [
    'counts the sources beyond five',
    { completedRuns: 1, resultSources: 'abcdef'.split('') },
    [/stored results of a, b, c, d, e and 1 more$/],
  ],
  [
    'names a version without a completed run',
    { completedRuns: 0 },
    [/because that version has no completed run to compare with$/],
  ],
  [
    'gives the reason why a version has no outlook',
    { completedRuns: 0, failure: 'they would block' },
    [/because they would block$/],
  ],
])('the list of unchecked things %s', (_, fields, texts) => {
  const outlook = fields && { findings: [], completedRuns: 0, remoteSteps: {}, ...fields };
  const versions = [versionUsage({ outlook })];

  expect(versionsNotChecked({ ...emptyScanState(), versions }, undefined)).toEqual(
    texts.map((text) => expect.stringMatching(text) as unknown),
  );
});
