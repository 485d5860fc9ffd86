// What happens to open work when a run throws, is cancelled, continues as new or has a bug.
import { defer, minutes, poison, seconds } from 'pulsework';
import { defineWorkflow, type ExtendedFlow, type RunningStep } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { NO_SCANS, define, withCleanup } from '../../support/workflow/fleet-tools.js';
import { inVirtualTime, type VirtualFleet } from '../../support/workflow/virtual-fleet.js';

/** Starts `run` as a workflow. Its `work` is a step of `ms` that ignores its abort signal and has a compensation. */
async function started(
  fleet: VirtualFleet,
  run: (flow: ExtendedFlow, work: (name: string, ms?: number) => Promise<unknown>) => Promise<unknown>,
) {
  const ledger: string[] = [];
  const main = define('main', (flow) =>
    run(flow, (name, ms = 0) => {
      const attempt = async ({ signal }: RunningStep): Promise<void> => {
        await fleet.pause(ms);
        ledger.push(signal.aborted ? `aborted ${name}` : name);
      };
      return flow.step(name, attempt, { onCancel: 'stop', compensate: () => void ledger.push(`undo ${name}`) });
    }),
  );
  const workflows = await fleet.worker([main], NO_SCANS);
  const handle = await workflows.start(main, { id: '1', input: null });
  await fleet.advanceBy(100);
  const after = async (ms: number) => {
    await fleet.advanceBy(ms);
    return [(await handle.describe())?.status, ...ledger];
  };
  return { handle, after };
}

inVirtualTime('a branch starts nothing after the function throws, and its running step is undone', async (fleet) => {
  const { after } = await started(fleet, (flow, work) => {
    const fulfil = withCleanup(work('pack', 500), () => flow.all([work('charge'), flow.publish('shipped', 1)]));
    return flow.all([flow.step('fraud-check', () => poison('stolen card')), fulfil]);
  });

  expect(await after(seconds(1))).toEqual(['failed', 'pack', 'undo pack']);
});

inVirtualTime('a failed workflow drops a polling step and does not retry a running one', async (fleet) => {
  let attempts = 0;
  const { after } = await started(fleet, async (flow, work) => {
    await work('charge');
    const notify = () => fleet.pause(1_500).then(() => Promise.reject(new Error(`attempt ${++attempts}`)));
    const options = { compensate: 'unnecessary' } as const;
    void flow.step('notify', notify, options);
    await flow.race({ ready: flow.step('poll', () => defer(300), options), late: flow.sleep('deadline', seconds(1)) });
    throw flow.failure('no confirmation in time');
  });

  expect(await after(seconds(2))).toEqual(['failed', 'charge', 'undo charge']);
  expect(attempts).toBe(1);
});

inVirtualTime('a dropped step is compensated if an attempt succeeded after its timeout', async (fleet) => {
  const undone: unknown[] = [];
  const { after } = await started(fleet, async (flow) => {
    const options = { timeoutMs: 200, compensate: (value: unknown) => void undone.push(value) };
    void flow.step('slow', () => fleet.pause(300).then(() => 'late'), options);
    await flow.sleep('deadline', 350);
    throw flow.failure('too slow');
  });

  expect([await after(300), undone]).toEqual([['failed'], ['late']]);
});

inVirtualTime('the loser of a race runs to its end after a normal return', async (fleet) => {
  const { after } = await started(fleet, (flow, work) =>
    flow.race({ slow: work('first', 500).then(() => work('second')), quick: work('quick') }),
  );

  expect(await after(seconds(1))).toEqual(['completed', 'quick', 'first', 'second']);
});

inVirtualTime('a cancellation reaches the main line although a branch cleans up first', async (fleet) => {
  const { handle, after } = await started(fleet, async (flow, work) => {
    void withCleanup(flow.signal('address changed'), () => work('close ticket'));
    const packed = work('pack', 500);
    void packed.then(() => work('label'));
    await packed;
    await withCleanup(flow.all([work('ship'), work('mail')]), () => work('report'));
  });
  await handle.cancel();

  const done = ['close ticket', 'aborted pack', 'report'];
  expect(await after(seconds(1))).toEqual(['cancelled', ...done, 'undo report', 'undo pack', 'undo close ticket']);
});

inVirtualTime('a cancellation aborts the step that a failed workflow is waiting for', async (fleet) => {
  const { handle, after } = await started(fleet, (flow, work) =>
    flow.all([work('pack', 500), flow.step('check', () => poison('rejected'))]),
  );
  await handle.cancel();

  expect(await after(seconds(1))).toEqual(['failed', 'aborted pack', 'undo pack']);
});

inVirtualTime('a cancellation stops the step that delays continueAsNew, and then the next run', async (fleet) => {
  const { handle, after } = await started(fleet, async (flow, work) => {
    if (flow.run > 1) return work('bill').catch(() => flow.step('close', () => 'closed'));
    void flow.step('poll', () => defer(minutes(1)));
    return flow.continueAsNew(null);
  });
  await handle.cancel();

  expect(await after(100)).toEqual(['completed']);
  expect(await handle.describe()).toMatchObject({ run: 2, result: 'closed' });
});

for (const place of ['a background branch', 'the loser of a race']) {
  inVirtualTime(`a bug in ${place} blocks the workflow while a step is still running`, async (fleet) => {
    const { handle, after } = await started(fleet, async (flow, work) => {
      const branch = flow.sleep('wait', 200).then(() => Promise.reject(new TypeError('no address')));
      const packed = work('pack', 500);
      if (place === 'the loser of a race') await Promise.race([branch, flow.sleep('winner', 1)]);
      await packed;
      await work('ship');
    });

    expect(await after(200)).toEqual(['blocked']);
    expect((await handle.describe())?.error?.message).toBe('the workflow code threw TypeError: no address');
    expect(await after(seconds(1))).toEqual(['blocked', 'pack']);
    expect(fleet.logs.filter((line) => line.includes('is blocked'))).toHaveLength(1);
  });
}

inVirtualTime('every confirmed update is in the state of the next run', async (fleet) => {
  const wallet = defineWorkflow({
    name: 'wallet',
    version: 1,
    input: z.number(),
    updates: { deposit: { input: z.number(), result: z.number() } },
    async run(flow, initial) {
      let balance = initial;
      flow.onUpdate('deposit', async (cents) => {
        await flow.step('check', () => fleet.pause(cents));
        return (balance += cents);
      });
      await flow.condition('changed', () => balance > initial);
      return flow.continueAsNew(balance);
    },
  });
  const handle = await (await fleet.worker([wallet], NO_SCANS)).start(wallet, { id: '1', input: 0 });
  const answers = Promise.all([100, 300].map((cents) => handle.update('deposit', cents).catch(String)));
  await fleet.advanceBy(seconds(1));

  expect(await answers).toEqual([100, expect.stringContaining('the run ended before the update handler finished')]);
  expect(await handle.describe()).toMatchObject({ run: 2, input: 100 });
});
