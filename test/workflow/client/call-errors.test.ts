// What a caller learns when its argument is wrong, the store is down, or the workflow changes during the call.
import { seconds } from 'pulsework';
import { WorkflowClient, workflowContract, type ExtendedFlow, type Workflows } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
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
        const callback = await (flow as ExtendedFlow).callback('reply');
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

it('a signal that requires a running workflow is rejected during an outage if the workflow had ended', async () => {
  const { store, workflows, start, outcomeOf } = await oneWorker([waiter]);
  await outcomeOf((await start('main', 'a')).signal('go', 1));
  store.append = storeIsDown;

  expect(await outcomeOf(workflows.signal('main', 'a', 'go', 2, { requireRunning: true }))).toContain(
    'has already ended',
  );
});
