// What a worker logs about an event that reaches no run, and which published calls leave a receipt.
import { expect, it } from 'vitest';
import { z } from 'zod';
import type { JournalEntry } from '../../../../../src/core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../../../../src/ports/workflow/workflow-store.js';
import { FakeClock } from '../../../../../src/testing.js';
import type { InboxMessage } from '../../../../../src/workflow/events/event-message.js';
import { LATE_REPLY_WARNING, REPLACED_RUN_REPLY_WARNING } from '../../../../../src/workflow/events/late-replies.js';
import { replyRunNumberOf } from '../../../../../src/workflow/events/run-identity.js';
import { appendEvent } from '../../../../../src/workflow/intake/append-event.js';
import { storePublishedEvent } from '../../../../../src/workflow/intake/call-receipts.js';
import { createBarrierEvent } from '../../../../../src/workflow/storage/events/barrier-event.js';
import { DECLINED, builtRun, completed, failed } from '../../../../support/workflow/built-runs.js';
import { memoryRecords } from '../../../../support/workflow/memory-records.js';
import { SILENT_LOGGER, intakeParts, runnableWorkflow } from '../../../../support/workflow/worker-parts.js';

const JOB = { name: 'job', id: 'a' };
const IGNORED = 'workflow event ignored';

async function workerWith(run: WorkflowSnapshot | undefined) {
  const { store, records, clock } = await memoryRecords();
  if (run !== undefined) await store.restore(run);
  const lines: [string, object][] = [];
  const log = (message: string, fields: object = {}) => void lines.push([message, fields]);
  const logger = { ...SILENT_LOGGER, info: log, warn: log };
  const versions = () => [runnableWorkflow('job', { signals: { go: z.unknown() } })];
  return { records, lines, deps: { ...intakeParts(records, new FakeClock(clock.now()), logger), versions } };
}

it.each<[string, JournalEntry[], object, string]>([
  ['a result that the run lacks', [failed(0), completed(1)], {}, LATE_REPLY_WARNING],
  ['a copy of a recorded result', [completed(0)], {}, IGNORED],
  ['a copy of a late result that was compensated', [failed(0, { late: {} })], {}, IGNORED],
  ['a failure', [failed(0)], { error: DECLINED }, IGNORED],
  ['a result for a replaced run', [completed(0)], { run: 7 }, REPLACED_RUN_REPLY_WARNING],
])('a reply after the end causes a warning only if its effect is unknown: %s', async (_, journal, fields, message) => {
  const run = builtRun('failed', journal);
  const { deps, lines } = await workerWith(run);
  const payload = { run: replyRunNumberOf(run.record), at: 0, attempt: 1, ...fields };
  await appendEvent(JOB, { v: 1, id: 'a', kind: 'step-done', eventId: 'e', payload }, undefined, deps);

  expect(lines.map(([text]) => text)).toEqual([message]);
});

it('a barrier after the end is not logged', async () => {
  const { deps, lines } = await workerWith(builtRun('completed'));

  expect(await appendEvent(JOB, createBarrierEvent('a', 0, 'b') as InboxMessage, undefined, deps)).toMatchObject({
    ignoreReason: 'ended',
  });
  expect(lines).toEqual([]);
});

it.each([
  ['cancellation', { kind: 'cancel' }, { event: 'cancel' }],
  ['signal', { kind: 'signal', name: 'go' }, { event: 'signal', name: 'go' }],
] as const)('an early %s is logged as buffered', async (_, event, fields) => {
  const { deps, lines } = await workerWith(undefined);
  await appendEvent(JOB, { v: 1, id: 'a', eventId: 'e', ...event }, undefined, deps);

  await expect.poll(() => lines, { interval: 1 }).toMatchObject([[expect.stringContaining('buffered'), fields]]);
});

it.each([
  ['go', 'stored', true],
  ['undeclared', 'invalid', false],
])(
  'the published signal "%s" is %s, and leaves a receipt only if it needs no redrive',
  async (name, kind, hasReceipt) => {
    const { deps, records } = await workerWith(builtRun('running'));
    const event = { v: 1, id: 'a', kind: 'signal', name, eventId: 'e', pulseworkCallId: 'call' } as const;

    expect((await storePublishedEvent('job', event, undefined, deps)).kind).toBe(kind);
    expect(await records.receipts.has('call')).toBe(hasReceipt);
  },
);
