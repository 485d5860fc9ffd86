// Forks and retries compensate a step at most once, and warn when they may rely on a compensated step.
import { poison, topic } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { expect } from 'vitest';
import { NO_SCANS, define } from '../../support/workflow/fleet-tools.js';
import { inVirtualTime, type VirtualFleet } from '../../support/workflow/virtual-fleet.js';

const SHARED = 'workflow fork reuses a step that only its original compensates';

/** Starts workflow A, which charges and then runs `rest`. */
async function charged(fleet: VirtualFleet, rest: (flow: ExtendedFlow, payment: string) => Promise<unknown>) {
  const refunds: string[] = [];
  const order = define('order', async (flow) => {
    await flow.step('check', () => 'ok');
    await flow.publish(topic('checked'), flow.id);
    const compensate = (payment: string): void => void refunds.push(`${flow.id} refunds ${payment}`);
    return rest(flow, await flow.step('charge', () => `${flow.id}${flow.run}`, { compensate }));
  });
  const handle = await (await fleet.worker([order], NO_SCANS)).start(order, { id: 'A', input: null });
  await fleet.advanceBy(100);
  return { handle, refunds };
}

const warnings = ({ logs }: VirtualFleet) => logs.map((line) => line.split(':')[0]);

inVirtualTime('two forks and a retry of a terminated workflow refund its charge once', async (fleet) => {
  const { handle, refunds } = await charged(fleet, (flow) =>
    flow.signal('go').then(() => Promise.reject(flow.failure('lost'))),
  );
  await handle.terminate();
  await fleet.advanceBy(100);
  const runs = [await handle.fork({ id: 'B' }), await handle.fork({ id: 'C', from: 'go' }), handle];
  await handle.retry({ from: 'go' });
  for (const run of runs) await run.signal('go');
  await fleet.advanceBy(100);

  for (const run of runs) expect((await run.describe())?.status).toBe('failed');
  expect(refunds).toEqual(['A refunds A1']);
  expect(warnings(fleet)).toEqual([expect.stringContaining('is retried although it has a fork'), SHARED, SHARED]);
});

inVirtualTime(
  'a fork and its own fork warn that the terminated original can compensate their charge',
  async (fleet) => {
    const { handle, refunds } = await charged(fleet, (flow) => flow.signal('go'));
    await Promise.all([handle.terminate(), fleet.advanceBy(100)]);
    const fork = await handle.fork({ id: 'B' });
    await fork.signal('go');
    await fleet.advanceBy(100);
    expect([(await fork.describe())?.status, refunds]).toEqual(['completed', []]);
    expect(warnings(fleet)).toEqual([SHARED]);

    await fork.fork({ id: 'C' });
    await fleet.advanceBy(100);
    expect(warnings(fleet)).toEqual([SHARED, SHARED]);
  },
);

inVirtualTime('a fork of a completed workflow logs no warning', async (fleet) => {
  const { handle } = await charged(fleet, (flow, payment) => flow.publish(topic('paid'), payment));
  const fork = await handle.fork({ id: 'B' });
  await fleet.advanceBy(100);

  expect([(await fork.describe())?.status, fleet.logs]).toEqual(['completed', []]);
});

for (const [from, expected] of [
  [undefined, ['workflow publish skipped after a step ran again', 'workflow result reused after a step ran again']],
  ['charge', []],
] as const) {
  inVirtualTime(
    `a retry from ${from ?? 'the failure'} warns only of work that knows the refunded charge`,
    async (fleet) => {
      const { handle } = await charged(fleet, async (flow, payment) => {
        await flow.publish(topic('paid'), payment);
        await flow.step('invoice', () => payment);
        return flow.step('ship', () => (flow.run === 1 ? poison('closed') : payment));
      });
      fleet.logs.length = 0;
      await handle.retry({ from, keepFinished: from === undefined });
      await fleet.advanceBy(100);

      expect([(await handle.describe())?.result, warnings(fleet)]).toEqual(['A2', expected]);
    },
  );
}

inVirtualTime('a retry that repeats a whole scope logs no warning', async (fleet) => {
  const { handle } = await charged(fleet, async (flow) => {
    const hold = async (): Promise<void> => {
      await flow.step('hold', () => 'seat', { compensate: () => undefined });
      await flow.sleep('confirmation', 1_000);
    };
    await flow.scope('seat', hold, { timeoutMs: 10 }).catch(() => undefined);
    return flow.step('ship', () => (flow.run === 1 ? poison('closed') : 'shipped'));
  });
  fleet.logs.length = 0;
  await handle.retry();
  await fleet.advanceBy(100);

  expect((await handle.describe())?.result).toBe('shipped');
  expect(warnings(fleet)).toEqual([]);
});

for (const [delayMs, isCompensated] of [
  [0, true],
  [10, true],
  [10, false],
] as const) {
  inVirtualTime(
    `a child that ${isCompensated ? 'starts over' : 'resumes'} receives each signal once that its parent sent after ${delayMs} ms`,
    async (fleet) => {
      let isOpen = false;
      const seat = define('seat', async (flow) => {
        const signals = [await flow.signal('pick'), await flow.signal('pick')];
        if (!isCompensated) await flow.step('book', () => (isOpen ? 'booked' : poison('closed')));
        return [...signals, (await flow.signal('pick', { timeoutMs: 50 })) ?? 'no more'];
      });
      const trip = define('trip', async (flow) => {
        const booked = flow.child(seat, null, { id: 'S', compensate: () => undefined });
        if (delayMs > 0) await flow.sleep('think', delayMs);
        for (const pick of ['row', 'aisle']) await flow.handle('seat', 'S').signal('pick', pick);
        const picks = await booked;
        return flow.step('pay', () => (isOpen ? picks : poison('closed')));
      });
      const handle = await (await fleet.worker([trip, seat], NO_SCANS)).start(trip, { id: 'A', input: null });
      await fleet.advanceBy(1_000);
      // The second retry keeps the turns of the first one.
      for (const opens of [false, true]) {
        expect((await handle.describe())?.status).toBe('failed');
        isOpen = opens;
        await handle.retry();
        await fleet.advanceBy(1_000);
      }

      expect((await handle.describe())?.result).toEqual(['row', 'aisle', 'no more']);
    },
  );
}
