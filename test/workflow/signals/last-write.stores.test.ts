// Signals that arrive while a workflow ends, or after it has ended.
import { defineHandler, poison, seconds, skip, success, topic } from 'pulsework';
import { defineWorkflow, signalOn, startOn, type ExtendedHandle, type WorkflowStore } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { NO_SCANS, define } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { inVirtualTime, type VirtualFleet } from '../../support/workflow/virtual-fleet.js';

const DEAD_LETTER = expect.stringContaining('dead');
const UNREAD = 'workflow ended with signals that it did not read';
const drain = define('main', async (flow) => {
  const items: unknown[] = [];
  for (let item; (item = await flow.signal('item', { timeoutMs: 0 }));) items.push(item);
  return items;
});

/** Sends the signal `name` during each of the first `times` writes that would end the workflow. */
async function signalledAtEnd(fleet: VirtualFleet, main: typeof drain, name: string, times: number) {
  const inner = fleet.newStore();
  let sent = 0;
  const write: WorkflowStore['write'] = async (key, written) => {
    if (['completed', 'failed'].includes(written.change.status) && sent < times) await handle.signal(name, ++sent);
    return inner.write(key, written);
  };
  const workflows = await fleet.worker([main], { ...NO_SCANS, store: storeWith(inner, { write }) });
  const handle: ExtendedHandle = workflows.handle(main, '1');
  await workflows.start(main, { id: '1', input: null });
  await fleet.advanceBy(seconds(1));
  return handle;
}

inVirtualTime('a signal that arrives during the last write wins against its timeout', async (fleet) => {
  const handle = await signalledAtEnd(fleet, drain, 'item', 5);

  expect(await handle.describe()).toMatchObject({ status: 'completed', result: [1, 2, 3, 4, 5] });
  expect(fleet.logs).toEqual([]);
});

inVirtualTime('signals that nothing reads become dead letters, and do not keep the workflow alive', async (fleet) => {
  const handle = await signalledAtEnd(fleet, drain, 'other', Infinity);

  expect(await handle.describe()).toMatchObject({ status: 'completed', result: [] });
  expect(fleet.logs).toEqual([UNREAD, ...Array(4).fill(DEAD_LETTER)]);
});

inVirtualTime('a signal during the last write does not repeat the step that followed a timeout', async (fleet) => {
  let mails = 0;
  const digest = define('main', (flow) =>
    flow.signal('item', { timeoutMs: 0 }).then(() => flow.step('mail', () => ++mails)),
  );
  const handle = await signalledAtEnd(fleet, digest, 'item', 1);

  expect([(await handle.describe())?.result, mails, fleet.logs]).toEqual([1, 1, [UNREAD, DEAD_LETTER]]);
});

inVirtualTime('a retry receives the signal that arrived during the write of the failure', async (fleet) => {
  const order = define('main', async (flow) => {
    await flow.step('reserve', () => (flow.run === 1 ? poison('closed') : 'reserved'));
    return flow.signal('item');
  });
  const handle = await signalledAtEnd(fleet, order, 'item', 1);
  await handle.retry();
  await fleet.advanceBy(seconds(1));

  expect(await handle.describe()).toMatchObject({ status: 'completed', result: 1 });
});

inVirtualTime('an ended workflow accepts a repeated signal and reports a new one', async (fleet) => {
  const workflows = await fleet.worker([drain], NO_SCANS);
  const send = (eventId: string) =>
    workflows.signalWithStart(drain, { id: '1', input: 0, signal: 'item', payload: 1, eventId });
  const handle = await send('first');
  await fleet.advanceBy(seconds(1));

  await send('first');
  expect([(await handle.describe())?.result, fleet.logs]).toEqual([[1], []]);
  await handle.signal('item', 2, { requireRunning: false });
  expect(fleet.logs).toEqual(['workflow signal not delivered: the workflow has ended']);
  await expect(send('second')).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });
});

inVirtualTime(
  'a trigger dead-letters a new signal for an ended workflow, but not a repeat or a start',
  async (fleet) => {
    const comments = topic('comments', { payload: z.string() });
    const id = (): string => 'ann';
    const digest = defineWorkflow({
      name: 'digest',
      version: 1,
      input: z.string(),
      triggers: [
        startOn(comments, { id }),
        signalOn(comments, {
          signal: 'comment',
          id: ({ payload }) => (payload === 'start' ? skip('no comment') : 'ann'),
          eventId: ({ payload }) => payload,
        }),
      ],
      run: (flow) => flow.signal('comment'),
    });
    const letters: unknown[] = [];
    const source = topic('comments-pulsework-workflow-digest-DLQ');
    const handle = ({ payload }: { readonly payload: unknown }) => (letters.push(payload), success());
    const runtime = await fleet.runtime([defineHandler({ name: 'letters', source, subscription: 'letters', handle })]);
    const workflows = await fleet.worker([digest], { ...NO_SCANS, runtime });
    for (const text of ['first', 'first', 'start', 'second']) {
      await Promise.all([runtime.publisher(comments).publish(text, { key: 'ann' }), fleet.advanceBy(seconds(1))]);
    }

    expect([(await workflows.describe(digest, 'ann'))?.result, letters]).toEqual(['first', ['second']]);
  },
);

inVirtualTime('result() warns while its workflow does not exist, and still returns its result', async (fleet) => {
  const workflows = await fleet.worker([drain], NO_SCANS);
  const result = workflows.handle(drain, 'later').result();
  await fleet.advanceBy(seconds(20));
  expect(fleet.logs).toEqual(['result() is waiting for a workflow that does not exist; check its name and id']);

  await workflows.start(drain, { id: 'later', input: null });
  await fleet.advanceBy(seconds(1));
  expect(await result).toEqual([]);
});
