// The engine's records when another worker interferes, or the store fails.
import { describe, expect, it } from 'vitest';
import { PulseworkError } from '../../../../src/index.js';
import { SharedLags } from '../../../../src/workflow/triggers/shared-lags.js';
import { heldPermits, roundOf } from '../../../../src/workflow/storage/internal/permits.js';
import { createQueryEnd, queryReplyOf } from '../../../../src/workflow/storage/internal/queries.js';
import { recordKeyOf, recordNameOf, workflowOfRecord } from '../../../../src/workflow/storage/internal/record-kinds.js';
import { builtRun } from '../../../support/workflow/built-runs.js';
import { memoryRecords, storeIsDown } from '../../../support/workflow/memory-records.js';

const JOB = { name: 'job', id: 'a' };
const CONTROLLER = recordKeyOf('triggers', 'job', '2');
const COMMAND = { eventId: 'e', command: 1, nowMs: 0 };

describe('revoking a permit', () => {
  type World = Awaited<ReturnType<typeof memoryRecords>>;

  async function revoke(prepare: (world: World) => unknown) {
    const world = await memoryRecords();
    const { records, store } = world;
    await world.start(JOB);
    await records.permits.grant(JOB, { limiter: 'all', isTimed: false }, 'ticket', undefined);
    const record = (await store.get(JOB))!;
    await prepare(world);
    world.time.nowMs += 5_000;
    return { ...world, isRevoked: await records.permits.revoke(record, 'all', { owner: 'me', leaseMs: 1_000 }) };
  }

  it('takes it from an idle workflow, which stays overdue and can be leased', async () => {
    const { isRevoked, records, store, lease } = await revoke(() => undefined);
    const events = (await records.permits.read(JOB))!;

    expect([isRevoked, heldPermits(events), roundOf(events)]).toEqual([true, [], 1]);
    expect([(await store.get(JOB))?.wakeMs, await lease(JOB)]).toEqual([1_000, expect.anything()]);
  });

  it('leaves it with a workflow that another worker is running', async () => {
    const { isRevoked, records } = await revoke(({ lease }) => lease(JOB));
    const events = (await records.permits.read(JOB))!;

    expect([isRevoked, heldPermits(events).length, roundOf(events)]).toEqual([false, 1, undefined]);
  });

  it('does not lease a workflow whose events cannot be decoded', async () => {
    const inbox = () => Promise.reject(new PulseworkError('STORE_FORMAT_UNKNOWN', 'no key'));
    const { isRevoked, lease } = await revoke(({ store }) => Object.assign(store, { inbox }));

    expect([isRevoked, await lease(JOB)]).toEqual([false, expect.anything()]);
  });
});

describe('a command for a controller', () => {
  it('is dropped if the controller is gone and the sender cannot create it', async () => {
    const { records, store } = await memoryRecords();
    await records.controllers('triggers').send(CONTROLLER, COMMAND);

    expect(await store.list({ limit: 10 })).toEqual([]);
  });

  it('fails after five tries if the store does not create the controller', async () => {
    const { records, store } = await memoryRecords();
    let tries = 0;
    store.start = async () => (tries++, false);

    await expect(records.controllers('triggers').send(CONTROLLER, COMMAND, null)).rejects.toThrow(
      'could not be created',
    );
    expect(tries).toBe(5);
  });
});

it('an outage is not taken for unreadable data', async () => {
  const { records, store, start } = await memoryRecords();
  await start(JOB);
  const get = store.get.bind(store);
  store.read = storeIsDown;
  store.get = () => ((store.get = get), storeIsDown());

  await expect(records.runs.getOrOutline(JOB)).rejects.toThrow('the database is down');
  await expect(records.controllers('triggers').read(CONTROLLER)).rejects.toThrow('the database is down');
});

it('an unreadable workflow that is deleted during the read counts as missing', async () => {
  const { records, store } = await memoryRecords();
  const get = store.get.bind(store);
  store.get = () => ((store.get = get), Promise.reject(new PulseworkError('STORE_FORMAT_UNKNOWN', 'no key')));

  expect(await records.runs.getOrOutline(JOB)).toBeUndefined();
});

it('a cancellation is read with its own time, and not that of a later event', async () => {
  const { records, start } = await memoryRecords();
  expect(await records.runs.readCancellation(JOB)).toBeUndefined();
  await start(JOB);
  await records.inboxes.append(JOB, { kind: 'cancel', eventId: 'c' }, { nowMs: 2_000 });
  await records.inboxes.append(
    JOB,
    { kind: 'signal', name: 'go', eventId: 's', payload: { kind: 'cancel' } },
    { nowMs: 3_000 },
  );

  expect(await records.runs.readCancellation(JOB)).toMatchObject({ run: 1, cancelledMs: 2_000 });
});

it('a record is removed in any state', async () => {
  const { records, store, start } = await memoryRecords();
  await start(CONTROLLER);

  await records.runs.remove(CONTROLLER);

  expect(await store.get(CONTROLLER)).toBeUndefined();
});

it('two clients with the same random ids get different query records', async () => {
  const { records } = await memoryRecords();
  const ids = ['same', 'same', 'next'];
  const add = () => records.queries.add({ key: JOB, name: 'total', expiresMs: 1 }, 1, () => ids.shift()!);

  expect([(await add()).id, (await add()).id]).toEqual([
    expect.stringMatching(/same$/),
    expect.stringMatching(/next$/),
  ]);
});

it('an expired query ends without a reply', () => {
  const { record } = builtRun('completed');

  expect(queryReplyOf(Object.assign(record, createQueryEnd(undefined)))).toBeUndefined();
});

it('a pause applies to one workflow type until it is removed', async () => {
  const { typePauses } = (await memoryRecords()).records;
  await typePauses.add('job');
  expect([await typePauses.has('job'), await typePauses.has('other')]).toEqual([true, false]);
  await typePauses.remove('job');

  expect(await typePauses.has('job')).toBe(false);
});

it('a worker does not share its trigger lags while another worker writes the list', async () => {
  const { records, lease } = await memoryRecords();
  const write = () => new SharedLags(records, 'job', 'me').write([], (others) => others);
  expect(await write()).toBe(true);
  await lease(recordKeyOf('triggerLags', 'job', 'holds'));

  expect(await write()).toBe(false);
});

it('a seed secret that the store neither creates nor returns is an error', async () => {
  const { records, store } = await memoryRecords();
  store.start = async () => false;

  await expect(records.seedSecrets.ensure('job', 'secret')).rejects.toMatchObject({ code: 'STORE_FAILED' });
});

it('a workflow and its controllers belong to the same type', () => {
  expect([JOB, CONTROLLER].map(workflowOfRecord)).toEqual(['job', 'job']);
});

it('a request to retry now is read back as such', async () => {
  const { records, start } = await memoryRecords();
  await start(JOB);
  await records.inboxes.appendOperatorCommand(JOB, 'retry-now', 'e');

  expect(await records.inboxes.items(JOB)).toEqual([{ kind: 'retry-now' }]);
});

it('the links to forks are removed only after their original', async () => {
  const { records, store, start } = await memoryRecords();
  await start(JOB);
  for (const id of ['a', 'deleted']) await start(recordKeyOf('forks', 'job', id));
  await records.runNotes.removeOrphans('job');

  expect(await store.list({ name: recordNameOf('forks', 'job'), limit: 10 })).toMatchObject([{ id: 'a' }]);
});

it('an ended workflow is removed at once', async () => {
  const { records, start, end } = await memoryRecords();
  await start(JOB);
  await end(JOB);

  expect([await records.runs.remove(JOB), await records.runs.remove(JOB)]).toEqual([true, false]);
});
