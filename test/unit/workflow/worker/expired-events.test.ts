// Which expired early events a worker publishes, reports or keeps.
import { expect, it, vi } from 'vitest';
import { encodeValue } from '../../../../src/core/formats/workflow-codec.js';
import type { WorkflowEvent, WorkflowKey } from '../../../../src/ports/workflow/workflow-store.js';
import { recordKeyOf } from '../../../../src/workflow/storage/internal/record-kinds.js';
import { settleExpiredEvents } from '../../../../src/workflow/worker/expired-events.js';
import { memoryRecords } from '../../../support/workflow/memory-records.js';
import { testCodec } from '../../../support/workflow/test-codec.js';
import { SILENT_LOGGER } from '../../../support/workflow/worker-parts.js';

const ORDER = { name: 'order', id: 'a' };
const encrypted = { payload: encodeValue(1, testCodec()) };

interface Case {
  readonly name: string;
  readonly key?: WorkflowKey;
  readonly event?: Partial<WorkflowEvent>;
  readonly isBrokerDown?: true;
  readonly fate: 'published' | 'reported' | 'deleted' | 'kept';
}

it.each<Case>([
  { name: 'signals', fate: 'published' },
  { name: 'signals that the broker rejects', isBrokerDown: true, fate: 'kept' },
  { name: 'signals of another service', key: { name: 'invoice', id: 'a' }, fate: 'kept' },
  { name: 'signals whose key is missing', event: encrypted, fate: 'published' },
  { name: 'updates', event: { name: 'pulsework/update/add' }, fate: 'deleted' },
  { name: 'answers for a callback key', key: recordKeyOf('callbackKey', 'order', 'a'), fate: 'reported' },
  { name: 'events of a limiter', key: recordKeyOf('limiter', 'order', 'a'), fate: 'deleted' },
])('more than a page of expired $name are $fate', async ({ key = ORDER, event, isBrokerDown, fate }) => {
  const nowMs = 1;
  const { records, store } = await memoryRecords();
  const count = 101;
  for (let index = 0; index < count; index++) {
    await store.append(
      key,
      { kind: 'signal', name: 'paid', eventId: `paid/${index}`, ...event },
      { nowMs: 0, keepMs: 1 },
    );
  }
  const warn = vi.fn();
  let published = 0;

  await settleExpiredEvents(records, nowMs, {
    logger: { ...SILENT_LOGGER, warn },
    outgoing: { fullName: String, maxMessageBytes: () => Infinity },
    ownNames: ['order'],
    publishExpiredEvent: async () => !isBrokerDown && ++published > 0,
    yieldToEventLoop: async () => undefined,
  });

  const kept = (await store.listExpiredSignals({ nowMs, afterSeq: 0, limit: count })).length;
  const none = { published: 0, reported: 0, kept: 0 };
  expect({ published, reported: warn.mock.calls.length, kept }).toEqual(
    fate === 'deleted' ? none : { ...none, [fate]: count },
  );
});

it('holds only a few large signals in memory at a time', async () => {
  const { records, store } = await memoryRecords();
  const payload = 'x'.repeat(2 ** 19);
  for (let index = 0; index < 5; index++) {
    await store.append(ORDER, { kind: 'signal', name: 'page', eventId: `${index}`, payload }, { nowMs: 0, keepMs: 1 });
  }

  const pageLengths: number[] = [];
  for await (const page of records.bufferedSignals.expiredPages(1)) pageLengths.push(page.length);

  expect(pageLengths).toEqual([2, 2, 1]);
});
