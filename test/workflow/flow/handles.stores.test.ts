// Detached children, handles in workflow code, and the compensation of children.
import { minutes, poison, seconds } from 'pulsework';
import { expect } from 'vitest';
import { define } from '../../support/workflow/fleet-tools.js';
import { codeOf, startWithLedger } from '../../support/workflow/ledger-workflow.js';
import { inVirtualTime } from '../../support/workflow/virtual-fleet.js';

const echo = define('echo', (flow) => flow.signal('go'));
const nap = define('nap', (flow) => flow.sleep('nap', 300).then(() => 'rested'));
/** Completes although it is cancelled. */
const stubborn = define('stubborn', (flow) => flow.sleep('long', minutes(1)).catch(() => 'done anyway'));
const others = [echo, nap, stubborn];

inVirtualTime('a detached child outlives its failed parent, and a retry addresses the same child', async (fleet) => {
  let isDown = true;
  const { after, handle, workflows, result } = await startWithLedger(
    fleet,
    async (flow) => {
      const child = await flow.startChild(echo, null);
      await flow.step('check', () => (isDown ? poison('down') : undefined));
      await child.signal('go', 7n);
      return String(await child.result());
    },
    { others },
  );
  expect(await after(100)).toEqual(['failed']);
  expect(await handle.timeline()).toMatch(/child "echo" +started detached/);
  isDown = false;
  await handle.retry();

  expect([await after(100), await result()]).toEqual([['completed'], '7']);
  expect(await workflows.list({ name: 'echo' })).toMatchObject([{ status: 'completed' }]);
});

inVirtualTime('a later run awaits children that end before and after it asks', async (fleet) => {
  const { after, result } = await startWithLedger(
    fleet,
    async (flow, _work, ids) => {
      if (Array.isArray(ids)) return flow.all(ids.map((id: string) => flow.handle(nap, id).result()));
      const early = await flow.startChild(nap, null);
      await flow.sleep('pause', 400);
      return flow.continueAsNew([early.id, (await flow.startChild(nap, null)).id]);
    },
    { others },
  );

  expect(await after(699)).toEqual(['running']);
  expect([await after(1), await result()]).toEqual([['completed'], ['rested', 'rested']]);
});

inVirtualTime('a handle reports a taken id, an unknown id and a cancelled child', async (fleet) => {
  const { after, result } = await startWithLedger(
    fleet,
    async (flow) => {
      const child = await flow.startChild(echo, null, { id: 'only' });
      const taken = await flow.startChild(echo, null, { id: 'only' }).catch(String);
      await child.cancel();
      return [taken, await flow.handle(echo, 'missing').result().catch(String), await child.result().catch(codeOf)];
    },
    { others },
  );

  expect(await after(100)).toEqual(['completed']);
  expect(await result()).toEqual([
    expect.stringContaining('already exists'),
    expect.stringContaining('"missing" was not found'),
    'WORKFLOW_FAILED',
  ]);
});

inVirtualTime('a workflow that is not the parent learns a result by polling', async (fleet) => {
  const { after, result, workflows } = await startWithLedger(
    fleet,
    (flow) => flow.sleep('pause', 100).then(() => flow.handle(nap, 'other').result()),
    { others },
  );
  await workflows.start(nap, { id: 'other', input: null });

  expect([await after(seconds(61)), await result()]).toEqual([['completed'], 'rested']);
});

inVirtualTime('a deadline cancels a child', async (fleet) => {
  const { after, result, workflows } = await startWithLedger(
    fleet,
    (flow) => flow.scope('child', () => flow.child(echo, null), { timeoutMs: 100 }).catch(codeOf),
    { others },
  );

  expect([await after(200), await result()]).toEqual([['completed'], 'WORKFLOW_TIMED_OUT']);
  expect(await workflows.list({ name: 'echo' })).toMatchObject([{ status: 'cancelled' }]);
});

for (const ending of ['failed', 'cancelled']) {
  inVirtualTime(`a ${ending} parent compensates its children, also one that completes late`, async (fleet) => {
    const { after, ledger, handle } = await startWithLedger(
      fleet,
      async (flow, work) => {
        const compensate = (value: unknown): void => void ledger.push(`undo ${String(value)}`);
        await flow.child(nap, null, { compensate });
        await work('step');
        const failure = flow.sleep('pause', 200).then(() => Promise.reject(flow.failure('no')));
        await flow.all([flow.child(stubborn, null, { compensate }), flow.child(echo, null, { compensate }), failure]);
      },
      { others },
    );
    await after(400);
    if (ending === 'cancelled') await handle.cancel();

    expect(await after(200)).toEqual([ending, 'step', 'undo done anyway', 'undo step', 'undo rested']);
  });
}
