// Bulk operations on workflows whose children, forks or histories are out of the ordinary.
import { describe, expect, it, vi } from 'vitest';
import { PulseworkError, defer, hours, poison, retryAfter, seconds } from '../../../../../../src/index.js';
import { runFactsOf } from '../../../../../../src/tools/dashboard/routes/run-facts.js';
import { performAction } from '../../../../../../src/tools/operations/workflows/actions.js';
import {
  MAX_SELECTED_WORKFLOWS,
  selectWorkflows,
} from '../../../../../../src/tools/operations/workflows/bulk-selection.js';
import { selectForDeletion } from '../../../../../../src/tools/operations/workflows/bulk-delete.js';
import { describeCancelledChildren } from '../../../../../../src/tools/operations/workflows/stopped-descendants.js';
import {
  descendantForksOf,
  forkOriginals,
  selectOriginals,
} from '../../../../../../src/tools/operations/workflows/bulk-forks.js';
import { describeFailingStep } from '../../../../../../src/tools/operations/workflows/failing-steps.js';
import { findForks } from '../../../../../../src/workflow/old-formats/fork-search.js';
import { describeRerun } from '../../../../../../src/tools/operations/workflows/rerun-warnings.js';
import { runDetailsOf } from '../../../../../../src/tools/operations/workflows/run-details.js';
import { buildWorkflowSpans } from '../../../../../../src/tools/operations/workflows/spans.js';
import { startMessageOf } from '../../../../../../src/tools/operations/workflows/start-message.js';
import { StepsAtRiskFinder } from '../../../../../../src/tools/operations/workflows/steps-at-risk.js';
import { WorkflowOperations } from '../../../../../../src/tools/operations/workflows/workflow-operations.js';
import { ReadMemo } from '../../../../../../src/workflow/client/repair/read-memo.js';
import { listPreview } from '../../../../../../src/workflow/client/repair/rerun-preview.js';
import { memoryWorkflowStore } from '../../../../../../src/workflow.js';
import { running, startFleet } from '../../../../../stories/support/story.js';
import { attempted, issued, marker, retried } from '../../../../../support/workflow/built-runs.js';
import { define, withCleanup } from '../../../../../support/workflow/fleet-tools.js';
import { storedRecord } from '../../../../../support/workflow/stored-workflows.js';

type Code = Parameters<typeof define>[1];

const STORE_DOWN = new PulseworkError('STORE_FAILED', 'the store is down');
const part = define('part', async (flow, kind) => {
  if (kind === 'done') return 5;
  if (kind === 'idle') return flow.signal('go');
  if (kind === 'nest') return flow.child('part', 'idle', { id: 'leaf' });
  if (kind === 'detach') {
    await flow.startChild('part', 'idle', { id: 'leaf' });
    return;
  }
  const fail = () => flow.step('unlock', () => poison('locked'), { onCancel: 'finish' });
  return kind === 'fail' ? fail() : withCleanup(flow.signal('go'), fail);
});

/** Starts the order "a". */
async function withOrder(code: Code) {
  const store = memoryWorkflowStore();
  const fleet = await startFleet(running(define('order', code), part), { workers: 1, workflowStore: store });
  const operations = new WorkflowOperations(fleet.worker(1).runtime);
  await fleet.workflows.start('order', { id: 'a', input: null, attributes: { customer: '42' } });
  await fleet.advanceBy(seconds(1));
  const record = async () => (await fleet.workflows.describe('order', 'a'))!;
  return { fleet, store, operations, record, client: operations.clientFor('order') };
}

describe('a failed order', () => {
  it('gets no warning of a cancellation if it has handled the cancellation of a child', async () => {
    const { fleet, operations, record } = await withOrder(async (flow) => {
      await flow.child(part, 'wait', { id: 'p' }).catch(() => undefined);
      await flow.step('pack', () => 1);
      await flow.step('ship', () => poison('closed'));
    });
    await fleet.workflows.cancel(part, 'p');
    await fleet.advanceBy(seconds(1));

    expect([(await record()).status, await fleet.run(describeCancelledChildren(operations, await record()))]).toEqual([
      'failed',
      undefined,
    ]);
  });

  it.each([
    ['deleted', false],
    ['replaced by another workflow that was cancelled', true],
  ])('gets no warning of a cancellation if its failed child was %s', async (_, isReplaced) => {
    const { fleet, operations, record } = await withOrder((flow) => flow.child(part, 'fail', { id: 'p' }));
    await fleet.workflows.handle(part, 'p').delete();
    if (isReplaced) {
      await fleet.workflows.start(part, { id: 'p', input: 'wait' });
      await fleet.advanceBy(seconds(1));
      await fleet.workflows.cancel(part, 'p');
      await fleet.advanceBy(seconds(1));
    }

    expect(await fleet.run(describeCancelledChildren(operations, await record()))).toBeUndefined();
  });

  it('gets a warning of a cancelled child whose cleanup failed only in a service that knows the child', async () => {
    const { fleet, operations, record } = await withOrder((flow) => flow.child(part, 'wait', { id: 'p' }));
    await fleet.workflows.cancel(part, 'p');
    await fleet.advanceBy(seconds(1));
    expect(await fleet.run(describeCancelledChildren(operations, await record()))).toBe(
      'Cancelled or terminated children that may run again: "part" "p".',
    );

    vi.spyOn(operations, 'workflowNames', 'get').mockReturnValue(['order']);

    expect(await fleet.run(describeCancelledChildren(operations, await record()))).toBeUndefined();
  });

  it.each(['cancel', 'terminate'] as const)('gets a warning of a deleted child after its %s', async (stop) => {
    const { fleet, operations, record } = await withOrder((flow) => flow.child(part, 'idle', { id: 'p' }));
    await fleet.workflows[stop](part, 'p');
    await fleet.advanceBy(seconds(1));
    await fleet.workflows.handle(part, 'p').delete();

    expect(await fleet.run(describeCancelledChildren(operations, await record()))).toContain('"part" "p"');
  });

  it('gets a warning of a handled cancellation only for a rerun from an earlier step', async () => {
    const { fleet, operations, record } = await withOrder(async (flow) => {
      await flow.step('begin', () => 1);
      await flow.child(part, 'idle', { id: 'p' }).catch(() => undefined);
      await flow.step('pack', () => 1);
      await flow.step('ship', () => poison('closed'));
    });
    await fleet.workflows.cancel(part, 'p');
    await fleet.advanceBy(seconds(1));
    const memo = new ReadMemo();
    const warningFrom = async (step: string) =>
      fleet.run(describeCancelledChildren(operations, await record(), { from: step }, memo));

    expect(await warningFrom('pack')).toBeUndefined();
    expect(await warningFrom('begin')).toContain('"part" "p"');
  });

  it("gets a warning of a terminated grandchild for a rerun from a step that the order's child lacks", async () => {
    const { fleet, operations, record } = await withOrder(async (flow) => {
      await flow.step('begin', () => 1);
      await flow.child(part, 'nest', { id: 'p' });
    });
    await fleet.workflows.terminate(part, 'leaf');
    await fleet.advanceBy(seconds(1));

    expect(await fleet.run(describeCancelledChildren(operations, await record(), { from: 'begin' }))).toBe(
      'Cancelled or terminated children that may run again: "part" "leaf".',
    );
  });

  it('does not look into a failed child that has completed since', async () => {
    const { fleet, operations, record } = await withOrder((flow) => flow.child(part, 'fail', { id: 'p' }));
    const failed = await record();
    const client = operations.clientFor('part');
    const child = (await fleet.workflows.describe(part, 'p'))!;
    vi.spyOn(client, 'describeOrOutline').mockResolvedValue({ ...child, status: 'completed' });
    const history = vi.spyOn(client, 'history');

    expect(await fleet.run(describeCancelledChildren(operations, failed))).toBeUndefined();
    expect(history).not.toHaveBeenCalledWith('part', 'p');
  });
});

it('a bulk resume leaves out a stuck workflow that has yet to read an earlier request', async () => {
  const { fleet, operations } = await withOrder((flow) =>
    flow.step('pay', () => Promise.reject(new Error('closed')), {
      redelivery: { maxDeliveries: 1 },
      onExhausted: 'hold',
    }),
  );
  const select = async () => (await fleet.run(selectWorkflows(operations, 'resume', { status: 'stuck' }))).workflows;
  expect(await select()).toHaveLength(1);

  vi.spyOn(operations, 'hasPendingEvent').mockImplementation(async (_, kind) => kind === 'resume');

  expect(await select()).toEqual([]);
});

it('a bulk retry selects a failed workflow although its inbox has an unread request', async () => {
  const { fleet, operations } = await withOrder((flow) => flow.step('ship', () => poison('closed')));
  vi.spyOn(operations, 'hasPendingEvent').mockImplementation(async (_, kind) => kind === 'resume');

  expect((await fleet.run(selectWorkflows(operations, 'retry', { status: 'failed' }))).workflows).toHaveLength(1);
});

it('a bulk cancellation leaves out a workflow that has yet to read an earlier cancellation', async () => {
  const { fleet, store, operations } = await withOrder((flow) => flow.signal('go'));
  const select = async () => (await selectWorkflows(operations, 'cancel', { name: 'order' })).workflows;
  expect(await select()).toHaveLength(1);

  const times = { nowMs: fleet.clock.now(), keepMs: 0 };
  await store.append({ name: 'order', id: 'a' }, { kind: 'cancel', eventId: 'first' }, times);

  expect(await select()).toEqual([]);
});

describe('the forks of an order', () => {
  async function withFork() {
    const order = await withOrder((flow) => flow.step('pack', () => 1));
    await order.fleet.workflows.fork('order', 'a', { id: 'b', from: 'pack' });
    await order.fleet.advanceBy(seconds(1));
    return order;
  }

  it("do not include a workflow that has taken a deleted fork's id", async () => {
    const { fleet, client, record } = await withFork();
    await fleet.workflows.handle('order', 'b').delete();
    await fleet.workflows.start('order', { id: 'b', input: null });
    await fleet.advanceBy(seconds(1));

    expect(await fleet.run(descendantForksOf(client, await record(), new ReadMemo()))).toEqual([]);
  });

  it('do not include one that is deleted during the search', async () => {
    const { fleet, operations, client, record } = await withFork();
    const search = async () => (await fleet.run(findForks(operations, [await record()], 10))).forks.size;
    expect(await search()).toBe(1);

    vi.spyOn(client, 'history').mockRejectedValue(new PulseworkError('WORKFLOW_NOT_FOUND', 'deleted'));

    expect(await search()).toBe(0);
  });

  it.each([true, undefined] as const)('are named before a retry if unreadable: %s', async (hasUnreadableForks) => {
    const { fleet, client, record } = await withOrder((flow) => flow.step('ship', () => poison('closed')));
    const request = { kind: 'retry', from: 'ship' } as const;
    const preview = { ...(await fleet.run(client.checkRerun('order', 'a', request))), hasUnreadableForks };
    vi.spyOn(client, 'checkRerun').mockResolvedValue(preview);

    const { text = '' } = await describeRerun(client, await record(), request);

    expect(text.includes('its forks cannot be read')).toBe(hasUnreadableForks === true);
    expect(listPreview(preview).includes('forks cannot be read')).toBe(hasUnreadableForks === true);
  });
});

describe('the failed child of an order', () => {
  const withFailedChild = () => withOrder((flow) => flow.child(part, 'fail', { id: 'p' }));

  it.each(['retry', 'fork'] as const)('stops a %s once it is deleted', async (kind) => {
    const { fleet, client } = await withFailedChild();
    await fleet.workflows.handle(part, 'p').delete();

    await expect(fleet.run(client.checkRerun('order', 'a', { kind }))).rejects.toThrow('its history is gone');
  });

  it('is not reported as lost if its history is damaged', async () => {
    const { fleet, store, client } = await withFailedChild();
    const read = store.read.bind(store);
    vi.spyOn(store, 'read').mockImplementation((key, limits) =>
      key.id === 'p' ? Promise.reject(new SyntaxError()) : read(key, limits),
    );

    expect(await fleet.run(client.previewRetry('order', 'a'))).toEqual([]);
  });

  it('is not called damaged if a retry lacks its key', async () => {
    const { fleet, store } = await withFailedChild();
    const read = store.read.bind(store);
    const error = new PulseworkError('STORE_FORMAT_UNKNOWN', 'no key');
    vi.spyOn(store, 'read').mockImplementation((key, limits) =>
      key.id === 'p' ? Promise.reject(error) : read(key, limits),
    );

    await expect(fleet.run(fleet.workflows.retry('order', 'a'))).rejects.toBe(error);
  });
});

it('the retry of a terminated order names a deleted child whose result it never received', async () => {
  const { fleet } = await withOrder((flow) => flow.child(part, 'idle', { id: 'p' }));
  await fleet.workflows.terminate('order', 'a');
  await fleet.advanceBy(seconds(1));
  await fleet.workflows.terminate(part, 'p');
  await fleet.advanceBy(seconds(1));
  await fleet.workflows.delete(part, 'p');

  expect(await fleet.workflows.previewRetry('order', 'a')).toEqual([expect.stringContaining('child "part" "p"')]);
});

describe('the search for steps that a cancellation leaves at risk', () => {
  it('reads neither a detached child nor one that has failed', async () => {
    const { fleet, operations, record } = await withOrder(async (flow) => {
      await flow.startChild(part, 'idle');
      await flow.child(part, 'fail').catch(() => undefined);
      await flow.signal('go');
    });
    const finder = new StepsAtRiskFinder(operations, 0);

    expect(await fleet.run(finder.find(await record()))).toEqual([]);
    expect(finder.hasSkippedDescendants).toBe(false);
  });

  it.each([
    { name: 'includes an attached child', parentId: 'b', awaits: undefined, steps: ['pay'] },
    { name: 'leaves out a detached child whose start is unconfirmed', parentId: 'b', awaits: 'start', steps: [] },
    { name: "leaves out a workflow that has taken the child's id", parentId: 'a', awaits: undefined, steps: [] },
  ])('$name', async ({ parentId, awaits, steps }) => {
    const { store, operations } = await withOrder((flow) => flow.signal('go'));
    const unfinished = { status: 'running', endedMs: undefined } as const;
    const order = storedRecord('order', 0, { ...unfinished, id: 'b' });
    const child = storedRecord('part', 1, { ...unfinished, parent: { name: 'order', id: parentId, run: 1, at: 0 } });
    await store.restore({
      record: order,
      journal: [marker(), issued(0, 'child', 'part', { child: child.id, awaits })],
    });
    await store.restore({ record: child, journal: [marker(), issued(0, 'step', 'pay'), attempted(0), retried(0)] });

    const found = await new StepsAtRiskFinder(operations).find(order);

    expect(found.map(({ step }) => step)).toEqual(steps);
  });

  it('does not count a deleted workflow as unreadable', async () => {
    const { fleet, operations, client, record } = await withOrder((flow) => flow.signal('go'));
    vi.spyOn(client, 'history').mockRejectedValue(new PulseworkError('WORKFLOW_NOT_FOUND', 'deleted'));
    const finder = new StepsAtRiskFinder(operations);

    await fleet.run(finder.find(await record()));

    expect(finder.unreadableCount).toBe(0);
  });
});

it('the dashboard does not show a run as paused once it is terminated', async () => {
  const { fleet, operations, record } = await withOrder((flow) => flow.signal('go'));
  const isPaused = async () => (await fleet.run(runFactsOf(operations, await record()))).isPaused;
  await fleet.workflows.pause('order', 'a');
  await fleet.advanceBy(seconds(1));
  expect(await isPaused()).toBe(true);

  await fleet.workflows.terminate('order', 'a');
  await fleet.advanceBy(seconds(1));

  expect(await isPaused()).toBe(false);
});

it('the dashboard does not read the inbox of a run that has ended', async () => {
  const { store, operations, record } = await withOrder((flow) => flow.step('pack', () => 1));
  const ended = await record();
  const inbox = vi.spyOn(store, 'inbox');

  expect(await runFactsOf(operations, ended)).toMatchObject({ isPaused: false });
  expect(inbox).not.toHaveBeenCalled();
});

describe('two simultaneous forks under one id', () => {
  async function withShippedOrder() {
    const effects: string[] = [];
    const opened = await withOrder(async (flow) => {
      for (const step of ['pack', 'ship']) await flow.step(step, () => effects.push(step));
    });
    effects.length = 0;
    return { ...opened, effects };
  }

  it('tell the operator whose fork has not started', async () => {
    const { fleet, client, effects } = await withShippedOrder();
    const fork = (from: string) =>
      performAction(client, { name: 'order', id: 'a' }, { kind: 'fork', id: 'b', from }).then(
        ({ outcome }) => outcome,
        (error: unknown) => String(error),
      );

    const outcomes = await fleet.run(Promise.all([fork('ship'), fork('pack')]));
    await fleet.advanceBy(seconds(1));

    expect(outcomes.toSorted()).toEqual([expect.stringMatching(/"b" already exists.*nothing was started/), 'forked']);
    expect(effects).toEqual(outcomes[0] === 'forked' ? ['ship'] : ['pack', 'ship']);
  });

  it('both resolve in code, where a repeated call has no effect', async () => {
    const { fleet, client, effects } = await withShippedOrder();
    const fork = () => client.fork('order', 'a', { id: 'b', from: 'ship' });

    expect(await fleet.run(Promise.all([fork(), fork()]))).toMatchObject([{ id: 'b' }, { id: 'b' }]);
    await fleet.advanceBy(seconds(1));

    expect(effects).toEqual(['ship']);
  });
});

it("an operator's fork does not copy a workflow that has taken the id during the confirmation", async () => {
  const { fleet, client } = await withOrder((flow) => flow.step('pack', () => 1));
  const replace = async () => {
    await client.delete('order', 'a');
    await (await client.start('order', { id: 'a', input: null })).result();
  };

  await expect(
    fleet.run(performAction(client, { name: 'order', id: 'a' }, { kind: 'fork', id: 'b', from: 'pack' }, replace)),
  ).rejects.toThrow('was replaced or deleted');
  expect(await client.describe('order', 'b')).toBeUndefined();
});

describe('a bulk fork', () => {
  const FORK = { from: 'pack', withSignals: true };
  const packing: Code = (flow) => flow.step('pack', () => 1);

  it('leaves out a workflow without the step', async () => {
    const { fleet, operations } = await withOrder(packing);

    expect(await fleet.run(selectOriginals(operations, { name: 'order' }, { ...FORK, from: 'ship' }))).toMatchObject({
      workflows: [],
      leftOut: { lacksStep: 1 },
    });
  });

  it('skips a workflow whose new id would be invalid, and names it', async () => {
    const { fleet, operations } = await withOrder(packing);
    const fork = { ...FORK, suffix: '-'.repeat(5_000) };
    const { workflows } = await fleet.run(selectOriginals(operations, { name: 'order' }, fork));

    expect(await fleet.run(forkOriginals(operations, workflows, fork))).toMatchObject({
      completed: 0,
      skipped: [{ id: 'a', reason: expect.stringMatching(/^"order" "a": .*the id has 5001 bytes/) }],
    });
  });

  it('does not say that it revives a completed workflow that had survived a cancellation', async () => {
    const { fleet, operations } = await withOrder(async (flow) => {
      await flow.step('pack', () => 1);
      await flow.signal('paid').catch(() => undefined);
    });
    await fleet.workflows.cancel('order', 'a');
    await fleet.advanceBy(seconds(1));

    expect((await fleet.run(selectOriginals(operations, { name: 'order' }, FORK))).workflows).toMatchObject([
      { status: 'completed', repeats: expect.not.stringContaining('revives') },
    ]);
  });

  it('does not say that it revives a workflow that failed without a cancellation', async () => {
    const { fleet, operations } = await withOrder((flow) => flow.step('pack', () => poison('closed')));

    const { workflows } = await fleet.run(selectOriginals(operations, { name: 'order', status: 'failed' }, FORK));

    expect(workflows.map(({ repeats = '' }) => repeats)).toEqual([expect.not.stringContaining('revives')]);
  });

  it('stops if the store fails', async () => {
    const { fleet, operations, client } = await withOrder(packing);
    const { workflows } = await fleet.run(selectOriginals(operations, { name: 'order' }, FORK));
    vi.spyOn(client, 'forkRecord').mockRejectedValue(STORE_DOWN);

    await expect(fleet.run(forkOriginals(operations, workflows, FORK))).rejects.toBe(STORE_DOWN);
  });

  it('leaves out a fork that has continued as new', async () => {
    let hasBeenForked = false;
    const { fleet, operations } = await withOrder(async (flow, input) => {
      if ((await flow.step('pack', () => hasBeenForked)) && input === null) return flow.continueAsNew('next');
      return 1;
    });
    hasBeenForked = true;
    await fleet.workflows.fork('order', 'a', { id: 'b', from: 'pack' });
    await fleet.advanceBy(seconds(1));

    expect((await fleet.run(selectOriginals(operations, { name: 'order' }, FORK))).leftOut).toEqual({
      alreadyForked: 1,
      isFork: 1,
      lacksStep: 0,
    });
  });
});

it('a deletion warns that the children of an unreadable workflow are unknown', async () => {
  const { fleet, operations, client } = await withOrder((flow) => flow.child(part, 'done'));
  vi.spyOn(client, 'history').mockRejectedValue(new PulseworkError('STORE_FORMAT_UNKNOWN', 'no key'));

  expect(await fleet.run(selectForDeletion(operations, { attributes: { customer: '42' } }))).toMatchObject({
    workflows: [{ id: 'a' }],
    warnings: ['"order" "a" cannot be decoded, so its children are not known.'],
  });
});

it("a deletion lists two workflows once if a reused id has made them each other's parent", async () => {
  const { store, operations } = await withOrder((flow) => flow.signal('go'));
  const restore = (id: string, status: 'completed' | 'running', other: string) =>
    store.restore({
      record: storedRecord('part', 0, { id, status, parent: { name: 'part', id: other, run: 1, at: 0 } }),
      journal: [marker(), issued(0, 'child', 'part', { child: other, awaits: 'start' })],
    });
  await restore('p', 'completed', 'q');
  await restore('q', 'running', 'p');

  const { workflows } = await selectForDeletion(operations, { name: 'part' });

  expect(workflows.map(({ id }) => id)).toEqual(['p', 'q']);
});

it('a deletion stops if the store fails while it looks for children', async () => {
  const { fleet, operations, client } = await withOrder((flow) => flow.child(part, 'done'));
  vi.spyOn(client, 'history').mockRejectedValue(STORE_DOWN);

  await expect(fleet.run(selectForDeletion(operations, { name: 'order' }))).rejects.toBe(STORE_DOWN);
});

it.each([
  { name: 'whose family has ended', kind: 'done', counts: true },
  { name: 'with a running grandchild', kind: 'detach', counts: false },
])('an order $name counts towards the limit of a deletion: $counts', async ({ kind, counts }) => {
  const { fleet, operations, client, record } = await withOrder((flow) => flow.child(part, kind));
  const others = Array.from({ length: MAX_SELECTED_WORKFLOWS }, (_, number) => storedRecord('order', number));
  vi.spyOn(operations, 'search').mockResolvedValue({
    records: [await record(), ...others],
    hasMore: false,
  });
  const history = client.history.bind(client);
  const childless = { ...(await fleet.workflows.history('order', 'a')), journal: [] };
  vi.spyOn(client, 'history').mockImplementation(async (name, id) =>
    id.startsWith('w-') ? childless : history(name, id),
  );

  expect((await fleet.run(selectForDeletion(operations, { status: 'completed' }))).hasMore).toBe(counts);
});

describe('the description of a failing step', () => {
  const failingAfterDeferral = (): Code => {
    let runs = 0;
    return (flow) => flow.step('charge', () => (++runs === 1 ? defer(100) : retryAfter(hours(1), 'declined')));
  };

  it('does not count a deferral as a failure', async () => {
    const { fleet, client, record } = await withOrder(failingAfterDeferral());

    expect(await fleet.run(describeFailingStep(client, await record()))).toBe('step "charge" failed once: declined');
  });

  it('reports a failure of the store, but reads no history of a workflow that cannot have such a step', async () => {
    const { fleet, client, record } = await withOrder(failingAfterDeferral());
    const failing = await record();
    vi.spyOn(client, 'history').mockRejectedValue(STORE_DOWN);

    await expect(fleet.run(describeFailingStep(client, failing))).rejects.toBe(STORE_DOWN);
    expect(await describeFailingStep(client, { ...failing, status: 'blocked' })).toBeUndefined();
    expect(await describeFailingStep(client, { ...failing, waits: [] })).toBeUndefined();
  });
});

describe('the warning before a retry', () => {
  async function warningIfChildPreviewThrows(error: Error) {
    const { fleet, client, record } = await withOrder((flow) => flow.step('ship', () => poison('closed')));
    const preview = await fleet.run(client.checkRerun('order', 'a', { kind: 'retry' }));
    const risks = { compensated: ['step "pay"'], childrenInDoubt: [{ name: 'part', id: 'p' }] };
    vi.spyOn(client, 'checkRerun').mockResolvedValue({ ...preview, ...risks });
    vi.spyOn(client, 'history').mockRejectedValue(error);
    return describeRerun(client, await record(), { kind: 'retry' });
  }

  it.each(['WORKFLOW_NOT_FOUND', 'STORE_FORMAT_UNKNOWN'] as const)('passes over a child after %s', async (code) => {
    const { compensated } = await warningIfChildPreviewThrows(new PulseworkError(code, 'no'));

    expect(compensated).toEqual(['step "pay"']);
  });

  it.each([STORE_DOWN, Object.assign(new Error('a foreign error'), { code: 'WORKFLOW_NOT_FOUND' })])(
    'fails after %s, so that no risk goes unmentioned',
    async (error) => {
      await expect(warningIfChildPreviewThrows(error)).rejects.toBe(error);
    },
  );
});

it('the details of a run list the results of its steps, but not those of its children', async () => {
  const { fleet } = await withOrder(async (flow) => [await flow.child(part, 'done'), await flow.step('pack', () => 1)]);

  expect(runDetailsOf(await fleet.workflows.history('order', 'a'), []).stepResults).toEqual([
    { name: 'pack', value: 1 },
  ]);
});

it('the timeline shows a handled signal, but not the note that frees the slot of a map item', async () => {
  const { fleet } = await withOrder(async (flow) => {
    flow.onSignal('note', () => undefined);
    await flow.map('send', [1, 2, 3], () => retryAfter(hours(1), 'busy'), { concurrency: 2 });
  });
  await fleet.workflows.signal('order', 'a', 'note', null);
  await fleet.advanceBy(seconds(1));

  const history = await fleet.workflows.history('order', 'a');

  const spans = buildWorkflowSpans(history);

  expect(JSON.stringify(history.journal)).toContain('pulsework/map-slot');
  expect(spans.filter(({ kind }) => kind === 'signal').map(({ name }) => name)).toEqual(['note']);
});

it('the timeline shows a compensation that was done by hand, but not again in a retry that keeps it', async () => {
  let isMailDown = true;
  const { fleet } = await withOrder(async (flow) => {
    const chargeAndShip = async (): Promise<void> => {
      await flow.step('charge', () => 1, { compensate: () => poison('the bank is down') });
      await flow.step('ship', () => poison('no courier'));
    };
    await flow.scope('pay', chargeAndShip).catch(() => flow.step('apologize', () => 1));
    await flow.step('mail', () => (isMailDown ? poison('the mail server is down') : 1));
  });
  const spansDoneByHand = async () =>
    buildWorkflowSpans(await fleet.workflows.history('order', 'a')).filter(({ name }) => name.endsWith('done by hand'));
  await fleet.workflows.markDone('order', 'a', 'charge');
  await fleet.advanceBy(seconds(2));
  expect(await spansDoneByHand()).toMatchObject([{ name: 'compensation of charge done by hand' }]);
  isMailDown = false;

  await fleet.run(fleet.workflows.retry('order', 'a'));
  await fleet.advanceBy(seconds(2));

  const { record, journal } = await fleet.workflows.history('order', 'a');
  expect(record).toMatchObject({ run: 2, status: 'completed' });
  expect(journal).toContainEqual(expect.objectContaining({ isDoneByHand: true }));
  expect(await spansDoneByHand()).toEqual([]);
});

it('a run names no start message if its trigger started an earlier run', () => {
  const attributes = { 'pulsework.topic': 'persistent://public/default/priced' };

  expect(startMessageOf(storedRecord('pay', 0, { attributes, startId: 'by-client' }))).toBeUndefined();
});
