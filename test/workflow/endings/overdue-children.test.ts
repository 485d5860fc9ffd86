// What the overdue timer, retry or signal of a child does when an ancestor was cancelled during an outage.
import { fixedBackoff, minutes, seconds } from 'pulsework';
import { defineWorkflow, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { Runs } from '../../../src/workflow/storage/runs/runs.js';
import { running, startFleet } from '../../stories/support/story.js';
import { publishingClient } from '../../support/workflow/published-calls.js';

type Code = (flow: ExtendedFlow) => Promise<unknown>;

const child: Code = (flow) => flow.child('trial', null);
const fanOut: Code = (flow) => Promise.all(Array.from({ length: 20 }, () => child(flow)));
const define = (name: string, run: Code) =>
  defineWorkflow({ name, version: 1, input: z.null(), idReuse: 'after-end', run });

async function deploy(run: Code, wait: Code = (flow) => flow.sleep('trial', minutes(2))) {
  const charged: string[] = [];
  const store = memoryWorkflowStore();
  const account = define('account', run);
  const trial = define('trial', async (flow) => {
    await wait(flow);
    await flow.step('charge', () => charged.push(flow.id));
  });
  const fleet = await startFleet(
    { ...running(account, define('plan', child), trial), status: false },
    { workers: 1, workflowStore: store },
  );
  const api = await fleet.connectClient([account, trial]);
  await api.start('account', { id: 'a', input: null });
  await fleet.advanceBy(seconds(10));
  type Caller = Pick<ReturnType<typeof publishingClient>, 'cancel' | 'signal'>;
  async function outage(of: string, call = (caller: Caller): unknown => caller.cancel('account', 'a')) {
    if (of === 'workers') await fleet.scale(0);
    const reconnect = of === 'store' ? fleet.isolateDatabase() : undefined;
    await fleet.advanceBy(seconds(30));
    await call(of === 'store' ? publishingClient(fleet.broker) : api);
    await fleet.advanceBy(minutes(2));
    if (reconnect === undefined) await fleet.scale(1);
    else reconnect();
    await fleet.advanceBy(seconds(15));
  }
  return { fleet, api, store, charged, outage };
}

describe.each(['workers', 'store'])('after an outage of the %s', (of) => {
  it.each<[string, Code]>([
    ['children', fanOut],
    ['a grandchild', (flow) => flow.child('plan', null)],
  ])('a cancellation goes before the timers of %s', async (_, run) => {
    const { fleet, charged, outage } = await deploy(run);
    await outage(of);
    expect(charged).toEqual([]);
    await fleet.advanceBy(minutes(1));
    expect(charged).toEqual([]);
  });

  describe.each<[string, Code]>([
    ['signal', (flow) => flow.signal('approved')],
    [
      'retry',
      (flow) =>
        flow.step('check', ({ attempt }) => attempt > 1 || Promise.reject(new Error('down')), {
          redelivery: { backoff: fixedBackoff(minutes(2)) },
        }),
    ],
  ])('the %s of a child', (work, wait) => {
    it.each([
      ['waits for a cancellation', 'stop', []],
      ['continues within a minute in a cleanup scope', 'finish', ['t']],
    ] as const)('%s', async (_, onCancel, expected) => {
      const { fleet, api, charged, outage } = await deploy(
        (flow) => flow.scope('bill', () => flow.child('trial', null, { id: 't' }), { onCancel }),
        wait,
      );
      await outage(of, async (caller) => {
        await caller.cancel('account', 'a');
        if (work === 'signal') await caller.signal('trial', 't', 'approved');
      });
      if (onCancel === 'finish') await fleet.advanceBy(minutes(1));
      expect(charged).toEqual(expected);
      expect((await api.describe('account', 'a'))?.status).toBe('cancelled');
    });
  });

  it('a replacement goes before the timer of a grandchild', async () => {
    const { api, charged, outage } = await deploy((flow) => flow.child('plan', null));
    await outage(of, () => api.start('account', { id: 'a', input: null, ifRunning: 'replace' }));
    expect(charged).toEqual([]);
  });

  it('a detached child does not wait', async () => {
    const { charged, outage } = await deploy(async (flow) => {
      await flow.startChild('trial', null);
      await flow.signal('closed');
    });
    await outage(of);
    expect(charged).toHaveLength(1);
  });

  it('a child in a cleanup scope continues within a minute', async () => {
    const { fleet, charged, outage } = await deploy((flow) =>
      flow.scope('last bill', () => child(flow), { onCancel: 'finish' }),
    );
    await outage(of);
    await fleet.advanceBy(minutes(1));
    expect(charged).toHaveLength(1);
  });

  it('the child of a paused parent continues within a minute', async () => {
    const { fleet, charged, outage } = await deploy(child);
    await fleet.workflows.pauseType('account');
    await outage(of);
    await fleet.advanceBy(minutes(1));
    expect(charged).toHaveLength(1);
  });
});

it("a child's timer waits for a cancellation that is still on the topic of its parent", async () => {
  const { fleet, store, charged, outage } = await deploy(child);
  const append = store.append.bind(store);
  vi.spyOn(store, 'append').mockImplementation(async (key, event, times) => {
    if (event.kind === 'cancel') await new Promise<void>((resolve) => fleet.clock.setTimer(seconds(8), resolve));
    return append(key, event, times);
  });
  await outage('store');
  await fleet.advanceBy(minutes(1));
  expect(charged).toEqual([]);
});

it.each([
  ['punctual', 0],
  ['overdue', 1],
])('20 children with %s timers read their parent %i times', async (timers, count) => {
  const reads = vi.spyOn(Runs.prototype, 'readCancellation');
  onTestFinished(() => reads.mockRestore());
  const { fleet, charged, outage } = await deploy(fanOut);
  await (timers === 'punctual' ? fleet.advanceBy(minutes(2)) : outage('workers', () => undefined));
  expect(charged).toHaveLength(20);
  expect(reads).toHaveBeenCalledTimes(count);
});
