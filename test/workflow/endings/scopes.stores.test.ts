// Scopes, and the timeout of a whole workflow.
import { defer, minutes, poison, seconds } from 'pulsework';
import { expect } from 'vitest';
import { define, withCleanup } from '../../support/workflow/fleet-tools.js';
import { codeOf, startWithLedger } from '../../support/workflow/ledger-workflow.js';
import { inVirtualTime } from '../../support/workflow/virtual-fleet.js';

inVirtualTime('a scope that times out undoes its own steps, and the workflow continues', async (fleet) => {
  const { after, result, handle } = await startWithLedger(fleet, async (flow, work) => {
    await work('before');
    const outside = work('outside', 900);
    const booking = async (): Promise<void> => {
      await work('hotel', 100);
      await withCleanup(work('flight', 500), () => work('cleanup'));
      await work('car');
    };
    const code = await flow.scope('trip', booking, { timeoutMs: 300 }).catch(codeOf);
    await flow.all([work('fallback'), outside]);
    return code;
  });

  const undone = ['undo cleanup', 'undo flight', 'undo hotel'];
  const done = ['before', 'hotel', 'aborted flight', 'cleanup', ...undone, 'fallback', 'outside'];
  expect(await after(seconds(1))).toEqual(['completed', ...done]);
  expect(await result()).toBe('WORKFLOW_TIMED_OUT');
  expect(await handle.timeline()).toMatch(/300 ms +scope "trip" +timed out/);
});

inVirtualTime('a deadline holds for steps without a compensation and for promises from outside', async (fleet) => {
  const { after, result } = await startWithLedger(fleet, async (flow) => {
    const startMs = flow.now();
    const outside = flow.signal('never');
    const slow = [
      () => flow.step('deaf', () => fleet.pause(500)),
      () => flow.step('remote', { topic: 'nobody', input: 1 }),
      () => flow.step('poll', () => defer(30)),
      () => outside,
    ];
    const scopes = slow.map((run) => flow.scope('slow', run, { timeoutMs: 100 }).catch(codeOf));
    return [...new Set(await flow.all(scopes)), flow.now() - startMs];
  });

  expect(await after(seconds(1))).toEqual(['completed']);
  expect(await result()).toEqual(['WORKFLOW_TIMED_OUT', 100]);
});

inVirtualTime('a scope that loses a race is cancelled, cleans up and is undone', async (fleet) => {
  const { after, result } = await startWithLedger(fleet, (flow, work) =>
    flow.race({
      first: flow.scope('first', () => work('slow', 500)),
      second: flow.scope('second', () => flow.sleep('hedge', 100).then(() => work('quick', 100))),
      third: flow.scope('third', () => withCleanup(flow.sleep('hedge', 900), () => work('cleanup'))),
    }),
  );

  expect(await after(500)).toEqual(['completed', 'quick', 'cleanup', 'undo cleanup', 'aborted slow', 'undo slow']);
  expect(await result()).toEqual({ winner: 'second', value: 'quick' });
});

inVirtualTime('the loser of a race is undone although the method returns while its cleanup sleeps', async (fleet) => {
  const { after } = await startWithLedger(fleet, (flow, work) => {
    const book = () => work('book').then(() => flow.signal('confirmed'));
    const loser = flow.scope('loser', () => withCleanup(book(), () => flow.sleep('cool down', minutes(1))));
    return flow.race({ loser, winner: flow.sleep('winner', 100) });
  });

  expect(await after(200)).toEqual(['completed', 'book', 'undo book']);
});

inVirtualTime('cancel() reaches nested scopes, and a completed scope is undone with the workflow', async (fleet) => {
  const { after, handle } = await startWithLedger(fleet, async (flow, work) => {
    await flow.scope('kept', () => work('a'), { timeoutMs: 50 });
    const outer = flow.scope('outer', async () => {
      await flow.scope('done', () => work('b'));
      await flow.scope('inner', () => work('c').then(() => flow.sleep('long', minutes(1))));
    });
    flow.onSignal('stop', () => outer.cancel());
    await outer;
  });
  expect(await after(100)).toEqual(['running', 'a', 'b', 'c']);
  await handle.signal('stop');

  expect(await after(100)).toEqual(['failed', 'a', 'b', 'c', 'undo c', 'undo b', 'undo a']);
  expect((await handle.describe())?.error?.code).toBe('WORKFLOW_SCOPE_CANCELLED');
});

inVirtualTime('a scope that throws stops its other branches before it rejects', async (fleet) => {
  const { after, result } = await startWithLedger(fleet, (flow, work) => {
    const order = () =>
      flow.all([
        flow.step('check', () => poison('fraud')),
        withCleanup(work('pack', 200), () => flow.scope('more', () => work('ship'))),
      ]);
    return flow.scope('order', order).catch(codeOf);
  });

  expect(await after(seconds(1))).toEqual(['completed', 'aborted pack', 'undo pack']);
  expect(await result()).toBe('WORKFLOW_STEP_FAILED');
});

inVirtualTime('a cancellation reaches the main line while a timed-out scope waits for its step', async (fleet) => {
  const { after, handle } = await startWithLedger(fleet, async (flow, work) => {
    await flow.scope('slow', () => work('pack', 500), { timeoutMs: 100 }).catch(codeOf);
    await work('ship');
  });
  await after(200);
  await handle.cancel();

  expect(await after(seconds(1))).toEqual(['cancelled', 'aborted pack', 'undo pack']);
});

inVirtualTime('a bug in a scope blocks the workflow, although the code catches its error', async (fleet) => {
  const { after } = await startWithLedger(fleet, (flow, work) =>
    flow.scope('buggy', () => work('a').then(() => Promise.reject(new TypeError('bug')))).catch(codeOf),
  );

  expect(await after(100)).toEqual(['blocked', 'a']);
});

inVirtualTime('a retry runs a scope again if its timeout failed the workflow', async (fleet) => {
  let workMs = 500;
  const { after, handle } = await startWithLedger(fleet, (flow, work) =>
    flow.scope('trip', () => work('hotel').then(() => work('flight', workMs)), { timeoutMs: 300 }),
  );
  const first = ['hotel', 'aborted flight', 'undo flight', 'undo hotel'];
  expect(await after(seconds(1))).toEqual(['failed', ...first]);
  workMs = 100;
  await handle.retry();

  expect(await after(seconds(1))).toEqual(['completed', ...first, 'hotel', 'flight']);
});

inVirtualTime('a retry and a fork repeat nothing of a scope whose timeout was handled', async (fleet) => {
  let isDown = true;
  const { after, handle, ledger } = await startWithLedger(fleet, async (flow, work) => {
    await flow.scope('trip', () => work('hotel').then(() => work('flight', 500)), { timeoutMs: 300 }).catch(codeOf);
    await flow.step('apologize', () => void ledger.push('apologize'));
    await flow.step('close', () => (isDown ? poison('down') : undefined));
  });
  const first = ['hotel', 'aborted flight', 'undo flight', 'undo hotel', 'apologize'];
  expect(await after(seconds(1))).toEqual(['failed', ...first]);
  isDown = false;
  await handle.retry();
  expect(await after(100)).toEqual(['completed', ...first]);
  const fork = await handle.fork({ id: '2', from: 'close' });

  expect(await after(100)).toEqual(['completed', ...first]);
  expect((await fork.describe())?.status).toBe('completed');
});

inVirtualTime(
  'a fork keeps the winner of a race whose timed-out loser was still waiting for its step',
  async (fleet) => {
    const { after, handle } = await startWithLedger(fleet, async (flow, work) => {
      const slow = flow.scope('slow', () => work('slow', 900), { timeoutMs: 100 });
      const { winner } = await flow.race({ slow, quick: flow.scope('quick', () => work('quick', 300)) });
      return flow.step('report', () => winner);
    });
    const done = await after(seconds(1));
    const fork = await handle.fork({ id: '2', from: 'report' });

    expect(await after(seconds(1))).toEqual(done);
    expect(await fork.describe()).toMatchObject({ status: 'completed', result: 'quick' });
  },
);

inVirtualTime('a workflow timeout spans continueAsNew, compensates, and restarts with a retry', async (fleet) => {
  const { after, handle } = await startWithLedger(
    fleet,
    async (flow, work, input) => {
      if (input === null) return flow.sleep('first run', 600).then(() => flow.continueAsNew('second'));
      await work('reserve');
      return flow.sleep('second run', 600);
    },
    { timeoutMs: seconds(1) },
  );

  expect(await after(999)).toEqual(['running', 'reserve']);
  expect(await after(1)).toEqual(['cancelled', 'reserve', 'undo reserve']);
  expect((await handle.describe())?.error).toMatchObject({ code: 'WORKFLOW_TIMED_OUT' });
  expect(await handle.timeline()).toMatch(/timed out +after 1 s/);
  await handle.retry();
  expect(await after(700)).toEqual(['completed', 'reserve', 'undo reserve', 'reserve']);
});

inVirtualTime(
  'a workflow timeout aborts a running step, and ends a workflow that waits for its limit',
  async (fleet) => {
    const { after, workflows } = await startWithLedger(fleet, (_flow, work) => work('pack', 900), {
      timeoutMs: 500,
      limits: { concurrency: 1 },
    });
    await after(100);
    const queued = await workflows.start('main', { id: '2', input: null });

    await after(500);
    expect(await queued.describe()).toMatchObject({ status: 'cancelled', error: { code: 'WORKFLOW_TIMED_OUT' } });
    expect(await after(500)).toEqual(['cancelled', 'aborted pack', 'undo pack']);
  },
);

inVirtualTime('a child that times out fails in its parent, and does not cancel it', async (fleet) => {
  const slow = define('slow', (flow) => flow.sleep('long', minutes(1)));
  const { after, result } = await startWithLedger(
    fleet,
    (flow) => flow.child('slow', null).catch((error: unknown) => [error, (error as Error).cause].map(codeOf)),
    { others: [{ ...slow, options: { ...slow.options, timeoutMs: 100 } }] },
  );

  expect(await after(200)).toEqual(['completed']);
  expect(await result()).toEqual(['WORKFLOW_FAILED', 'WORKFLOW_TIMED_OUT']);
});
