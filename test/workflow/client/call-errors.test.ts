// What a caller learns when its argument is wrong, the store is down, or the workflow changes during the call.
import { seconds } from 'pulsework';
import { WorkflowClient, workflowContract, type Workflows } from 'pulsework/workflow';
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { main } from '../../support/workflow/deploys.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { storeIsDown } from '../../support/workflow/memory-records.js';
import { oneWorker } from '../../support/workflow/one-worker.js';

const waiter = main((flow) => flow.signal('go'), { signals: { go: z.number() } });

it.each<[string, (workflows: Workflows) => Promise<unknown>, string]>([
  [
    'an undefined workflow',
    (w) => w.describe(undefined as never, 'a'),
    'expected a workflow name, definition or class',
  ],
  [
    'a number as startAt',
    (w) => w.start('main', { id: 'b', input: 1, startAt: 5 as never }),
    '"startAt" must be a valid Date',
  ],
  ['a cursor without an id', (w) => w.list({ after: { createdMs: 1, name: 'main' } as never }), '"after" must be'],
  ['a cursor without a name', (w) => w.list({ after: { createdMs: 1, id: 'a' } as never }), '"after" must be'],
  ['a number as the name of a signal', (w) => w.signal('main', 'a', 5 as never), 'ConfigurationError'],
])('%s is rejected with a clear error', async (_, call, text) => {
  const { workflows, outcomeOf } = await oneWorker([waiter]);

  expect(await outcomeOf(call(workflows))).toContain(text);
});

describe('result()', () => {
  it('keeps waiting during an outage, and does not guess the state of the workflow at its timeout', async () => {
    const { start, outage, fleet } = await oneWorker([waiter], { scanIntervalMs: seconds(1) });
    const waiting = (await start('main', 'a')).result({ timeoutMs: seconds(8) }).catch((error: unknown) => error);
    await fleet.advanceBy(100);
    outage.isDown = true;
    await fleet.advanceBy(seconds(9));

    expect(await waiting).toMatchObject({
      message: 'workflow "main" "a" did not end within 8000 ms',
      cause: { code: 'STORE_UNREACHABLE' },
    });
    expect(fleet.logs.join()).not.toContain('does not exist');
  });

  it.each([
    ['running', 'a', ''],
    ['missing', 'none', ': it has not started; check its name and id'],
    ['blocked', 'broken', ': it is blocked: .*a bug.*'],
  ])('says at its timeout only what is unusual about a %s workflow', async (_, id, reason) => {
    const { workflows, start, outcomeOf } = await oneWorker(
      [main((flow) => (flow.id === 'broken' ? Promise.reject(new TypeError('a bug')) : flow.signal('go')))],
      { scanIntervalMs: 100 },
    );
    for (const each of ['a', 'broken']) await start('main', each);

    expect(await outcomeOf(workflows.handle('main', id).result({ timeoutMs: 500 }), 600)).toMatch(
      new RegExp(`did not end within 500 ms${reason}$`),
    );
  });

  it('rejects if the workflow is purged while it waits', async () => {
    const { workflows, fleet, store, outage, start } = await oneWorker([waiter], { scanIntervalMs: 100 });
    const elsewhere = await fleet.worker([waiter], { store });
    await start('main', 'a');
    const result = workflows.handle('main', 'a').result({ timeoutMs: 900 }).catch(String);
    await fleet.advanceBy(50);
    // A purge terminates a running workflow first. The outage keeps the caller from reading that state.
    outage.isDown = true;
    await elsewhere.purge('main', 'a');
    outage.isDown = false;
    await fleet.advanceBy(seconds(1));

    expect(await result).toContain('was purged');
  });

  it('sees an end that happens while it reads the workflow', async () => {
    const { store, fleet, start } = await oneWorker([waiter]);
    const handle = await start('main', 'a');
    const running = await store.get({ name: 'main', id: 'a' });
    vi.spyOn(store, 'get').mockImplementationOnce(() => fleet.pause(50).then(() => running));
    const result = handle.result();
    // `fleet.advanceBy` would wait for the slow read.
    await Promise.all([handle.signal('go', 7), fleet.clock.advanceBy(100)]);

    expect(await Promise.race([result, fleet.advanceBy(100)])).toBe(7);
  });

  it("rejects a result that does not match the caller's schema of the same version", async () => {
    const { start, runtime, store, outcomeOf } = await oneWorker([define('count', async () => 'many')]);
    await start('count', 'a');
    const contracts = [workflowContract({ name: 'count', version: 1, input: z.null(), result: z.number() })];
    const client = await WorkflowClient.connect({ runtime, store, contracts });

    expect(await outcomeOf(client.handle('count', 'a').result())).toContain('its result no longer matches the schema');
  });
});

describe('a callback token', () => {
  async function opened() {
    let token = '';
    const worker = await oneWorker([
      main(async (flow) => {
        const callback = await flow.callback('reply');
        token = callback.token;
        return callback.result;
      }),
    ]);
    await worker.start('main', 'a');
    return { ...worker, token };
  }

  it('is not reported as gone if no worker records the answer in time', async () => {
    const { fleet, store, outcomeOf, token } = await opened();
    await fleet.stopWorkers();
    const client = await WorkflowClient.connect({ runtime: await fleet.runtime(), store, contracts: [waiter] });

    expect(await outcomeOf(client.resolve(token, 1, { timeoutMs: 50 }))).toContain('the value may still be accepted');
  });

  it('is gone if its workflow is deleted before a worker records the answer', async () => {
    const { fleet, store, outcomeOf, token } = await opened();
    await fleet.stopWorkers();
    const client = await WorkflowClient.connect({ runtime: await fleet.runtime(), store, contracts: [waiter] });
    const resolving = client.resolve(token, 1);
    await fleet.advanceBy(100);
    await outcomeOf(client.purge('main', 'a'));

    expect(await outcomeOf(resolving, seconds(10))).toBe('gone');
  });

  it('is gone once its workflow is deleted', async () => {
    const { workflows, outcomeOf, token } = await opened();
    await outcomeOf(workflows.purge('main', 'a'));

    expect(await outcomeOf(workflows.resolve(token, 1))).toBe('gone');
  });
});

it('a pause is rejected if the workflow ends during the call', async () => {
  const { store, workflows, start, outcomeOf } = await oneWorker([waiter]);
  const handle = await start('main', 'a');
  const running = await store.get({ name: 'main', id: 'a' });
  await outcomeOf(handle.signal('go', 1));
  store.get = async () => running;

  expect(await outcomeOf(workflows.pause('main', 'a'))).toContain('has already ended');
});

it('a signal that requires a running workflow fails during an outage, because only its write finds a repeat', async () => {
  const { store, workflows, start, outcomeOf } = await oneWorker([waiter]);
  await outcomeOf((await start('main', 'a')).signal('go', 1));
  store.append = storeIsDown;

  expect(await outcomeOf(workflows.signal('main', 'a', 'go', 2, { requireRunning: true }))).toContain(
    'the database is down',
  );
});

it('a start with invalid input is rejected, and creates no workflow', async () => {
  const { workflows, outcomeOf } = await oneWorker([main(async () => 1, { input: z.number().optional() })]);

  expect(await outcomeOf(workflows.start('main', { id: 'a', input: 'one' }))).toContain('does not match the schema');
  expect(await workflows.describe('main', 'a')).toBeUndefined();
});

it('a replacement is rejected if the definition never reuses an id', async () => {
  const { workflows, outcomeOf } = await oneWorker([main(async () => 1, { idReuse: 'never' })]);

  expect(await outcomeOf(workflows.start('main', { id: 'a', input: 1, ifRunning: 'replace' }))).toContain(
    'set "idReuse"',
  );
});

it('a cancellation with an event id ends the workflow without a warning', async () => {
  const { fleet, start, outcomeOf } = await oneWorker([waiter]);
  const handle = await start('main', 'a');
  await outcomeOf(handle.cancel({ eventId: 'once' }));

  expect([(await handle.describe())?.status, fleet.logs]).toEqual(['cancelled', []]);
});

it('a deletion succeeds if another caller purges the workflow while it waits for the termination', async () => {
  const { fleet, store, start, outcomeOf } = await oneWorker([waiter]);
  await start('main', 'a');
  await fleet.stopWorkers();
  const client = await WorkflowClient.connect({ runtime: await fleet.runtime(), store, contracts: [waiter] });
  await outcomeOf(client.terminate('main', 'a'));
  const deleting = client.delete('main', 'a');
  await fleet.advanceBy(100);
  await outcomeOf(client.purge('main', 'a'));

  expect(await outcomeOf(deleting, seconds(11))).toBe(true);
});

it('a retry does not wait for the child of another parent, whose id its own child could not get', async () => {
  const { workflows, start, outcomeOf } = await oneWorker([
    define('order', (flow) => flow.child('main', null, { id: 'shared' })),
    waiter,
  ]);
  for (const id of ['owner', 'late']) await start('order', id);

  expect(await outcomeOf(workflows.retry('order', 'late'))).toBeUndefined();
  expect(await workflows.describe('order', 'late')).toMatchObject({ retries: 1 });
});
