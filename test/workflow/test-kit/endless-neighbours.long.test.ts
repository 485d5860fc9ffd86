// `test.result` beside a workflow that never ends.
import { minutes } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';

const MANY_WAKES = 5_100;

const approval = defineWorkflow({ name: 'approval', version: 1, input: z.null(), run: (flow) => flow.signal('paid') });
const order = defineWorkflow({ name: 'order', version: 1, input: z.null(), run: (flow) => flow.child(approval, null) });

/** Polls every minute, and signals when its input has counted down to 0. */
const poller = defineWorkflow({
  name: 'poller',
  version: 1,
  input: z.number(),
  async run(flow, left): Promise<void> {
    await flow.sleep('rest', minutes(1));
    if (left === 0) await flow.handle(approval, 'A-1').signal('paid', 'by the poller');
    return flow.continueAsNew(Math.max(-1, left - 1));
  },
});

it('test.result reports a child that waits for a signal while an endless workflow runs', async () => {
  await using test = await testWorkflow([poller, order, approval]);
  await test.start(poller, { id: 'poller', input: -1 });
  await test.start(order, { id: 'A-1', input: null });

  await expect(test.result(order, 'A-1')).rejects.toThrow('cannot finish: it waits for child');
});

it('test.result waits for a signal that an endless workflow sends', async () => {
  await using test = await testWorkflow([poller, approval]);
  await test.start(poller, { id: 'poller', input: MANY_WAKES });
  await test.start(approval, { id: 'A-1', input: null });

  expect(await test.result(approval, 'A-1')).toBe('by the poller');
});

it.each(['a step', 'the time'])('test.result warns, and waits for a poller that depends on %s', async (source) => {
  const warn = vi.spyOn(process, 'emitWarning').mockReturnValue();
  onTestFinished(() => warn.mockRestore());
  let polls = 0;
  const watcher = defineWorkflow({
    name: 'watcher',
    version: 1,
    input: z.number(),
    async run(flow, dueMs): Promise<void> {
      await flow.sleep('rest', minutes(1));
      const isPaid = source === 'a step' ? await flow.step('poll', () => ++polls === MANY_WAKES) : flow.now() >= dueMs;
      return isPaid ? flow.handle(approval, 'A-1').signal('paid', 'at last') : flow.continueAsNew(dueMs);
    },
  });
  await using test = await testWorkflow([watcher, approval]);
  await test.start(watcher, { id: 'watcher', input: test.clock.now() + minutes(MANY_WAKES) });
  await test.start(approval, { id: 'A-1', input: null });

  expect(await test.result(approval, 'A-1')).toBe('at last');
  expect(warn.mock.calls).toEqual([[expect.stringContaining('still waits for signal "paid"'), 'PulseworkWarning']]);
});

it('test.result waits for a signal from a timer of the test', async () => {
  await using test = await testWorkflow([poller, approval]);
  await test.start(poller, { id: 'poller', input: -1 });
  await test.start(approval, { id: 'A-1', input: null });
  test.clock.setTimer(minutes(5_600), () => void test.workflows.signal(approval, 'A-1', 'paid', 'by the timer'));

  expect(await test.result(approval, 'A-1')).toBe('by the timer');
});
