// A key waits behind a forwarded message that no worker has read, unless that message's version has no worker.
import { expect, it } from 'vitest';
import { minutes } from '../../../../src/index.js';
import { ForwardingBacklogs } from '../../../../src/workflow/triggers/forwarding-backlog.js';
import type { IntakeDependencies } from '../../../../src/workflow/intake/intake-dependencies.js';
import { recordKeyOf } from '../../../../src/workflow/storage/internal/record-kinds.js';
import { memoryRecords } from '../../../support/workflow/memory-records.js';

const CONTROLLER = recordKeyOf('triggers', 'job', '2');

async function withUnreadCopy() {
  const { records, clock, time } = await memoryRecords();
  const copy = { eventId: 'e', command: { key: 'k', isUnread: true }, nowMs: time.nowMs };
  await records.controllers('triggers').send(CONTROLLER, copy, null);
  const backlogs = new ForwardingBacklogs();
  const waitingKeys = async (pass = 1) => {
    const outline = { ...CONTROLLER, version: 2, pass, lastPassMs: 0, wakeMs: undefined };
    return [...(await backlogs.statusOf(outline, { records, clock } as IntakeDependencies)).unreadKeys];
  };
  return { records, time, waitingKeys };
}

it('a key waits for less than a minute, so that a rollback does not stop it', async () => {
  const { time, waitingKeys } = await withUnreadCopy();
  time.nowMs += minutes(1) - 1;
  expect(await waitingKeys()).toEqual(['k']);
  time.nowMs += 1;

  expect(await waitingKeys()).toEqual([]);
});

it('a key goes on once the newer version has taken its messages', async () => {
  const { records, waitingKeys } = await withUnreadCopy();
  await waitingKeys();
  await records.runs.remove(CONTROLLER);

  expect(await waitingKeys(2)).toEqual([]);
});
