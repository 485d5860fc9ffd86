// The rules of the small records and events that the engine stores for itself.
import { expect, it } from 'vitest';
import { UnmatchedTerminations } from '../../../../../src/workflow/client/unmatched-terminations.js';
import { findAddressedRun } from '../../../../../src/workflow/intake/addressed-run.js';
import { nextTryMs } from '../../../../../src/workflow/storage/runs/held-retries.js';
import { decodeEvent } from '../../../../../src/workflow/storage/events/inbox-item.js';
import { createQueryEnd, queryReplyOf } from '../../../../../src/workflow/storage/internal/queries.js';
import { createRecordWrite } from '../../../../../src/workflow/storage/stored-records.js';
import { createTimeoutExtensionEvent } from '../../../../../src/workflow/storage/events/timeout-extension.js';
import { createSeenIdEvent, startRequestId } from '../../../../../src/workflow/storage/internal/waiting-starts.js';
import { builtRun, marker } from '../../../../support/workflow/built-runs.js';
import { memoryRecords } from '../../../../support/workflow/memory-records.js';
import { intakeParts } from '../../../../support/workflow/worker-parts.js';

const JOB = { name: 'job', id: 'a' };

it('a schedule is live in the period of its announcement and in the next one', async () => {
  const { records } = await memoryRecords();
  const config = { id: 'daily', periodMs: 1_000 };
  await records.scheduleConfigs.announce(config);
  const answers = [999, 1_000, 2_999, 3_000].map((atMs) => records.scheduleConfigs.isLive(config, atMs));

  expect(await Promise.all(answers)).toEqual([false, true, true, false]);
});

it('a caller cannot extend a timeout with a signal that has the name of the internal event', () => {
  const event = createTimeoutExtensionEvent({ totalMs: 1, countedUntilMs: 1, isHeld: false }, '1');

  expect([event, { ...event, eventId: 'e' }].map((each) => decodeEvent(each).kind)).toEqual([
    'timeout-extension',
    'signal',
  ]);
});

it('a held run is tried at its retry time and at the end of its grace period, and then no more', () => {
  const times = [0, 10, 20].map((lastTryMs) => nextTryMs({ retryMs: 10, lastTryMs, lastTrySeq: 0 }, 20));

  expect(times).toEqual([10, 20, undefined]);
});

it.each([
  ['a reply', { value: 1 }],
  ['no reply', undefined],
])('a query that ends with %s gives its caller the same', (_, reply) => {
  expect(queryReplyOf({ ...builtRun('completed').record, ...createQueryEnd(reply), status: 'completed' })).toEqual(
    reply,
  );
});

it.each([
  ['is missing', false, true],
  ['has started meanwhile', true, false],
])('a start withdraws a published termination only if its workflow is new: it %s', async (_, exists, isWithdrawn) => {
  const { records, start } = await memoryRecords();
  const terminations = new UnmatchedTerminations();
  terminations.add(JOB, 'call');
  if (exists) await start(JOB);
  await terminations.withdraw(JOB, intakeParts(records));

  expect(await records.receipts.has('call')).toBe(isWithdrawn);
});

it.each([
  ['a start that it has rejected', 'new', true],
  ['the start of an earlier run', 'earlier', false],
])('a completed run whose id cannot be reused answers only its own handles: %s', async (_, eventId, isFound) => {
  const { records, store, lease } = await memoryRecords();
  await store.restore(
    builtRun('running', [marker()], [createSeenIdEvent(startRequestId('earlier'))], { createdMs: 0 }),
  );
  const write = createRecordWrite((await lease(JOB))!, 0, { change: { status: 'completed' } });
  await store.write(JOB, { ...write, consumed: [1], keepsInbox: true });
  const address = { requestId: startRequestId(eventId), requestMs: 1 };
  const found = await findAddressedRun(JOB, address, intakeParts(records));

  expect(found !== undefined).toBe(isFound);
});
