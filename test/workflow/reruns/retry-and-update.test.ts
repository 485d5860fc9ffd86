// Retries, forks, updates and repeated child starts, in virtual time.
import { days, minutes, poison, retryAfter, topic } from 'pulsework';
import { openTelemetry } from 'pulsework/otel';
import { testWorkflow } from 'pulsework/testing';
import { Workflows, defineWorkflow, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { workflowRetriesCampaign } from '../../campaign/workflow-retries/workflow-retries-campaign.js';
import { OtelSdk } from '../../support/fixtures/otel-sdk.js';

const contract = { name: 'main', version: 1, input: z.number(), updates: { add: { input: z.number() } } };
const define = (run: (flow: ExtendedFlow<typeof contract>, input: number) => Promise<unknown>, name = 'main') =>
  defineWorkflow({ ...contract, name, run });
const START = { id: '1', input: 0 };

function failingOn(...calls: number[]) {
  let call = 0;
  return () => (calls.includes(++call) ? poison('down') : call);
}

it('a retried workflow does not repeat earlier steps, sleeps or publishes, but reruns the failed step and its finally block', async () => {
  const ship = failingOn(1);
  const main = define(async (flow) => {
    const values = [flow.uuid(), flow.now()].join();
    const saved = await flow.step('save', () => values);
    await flow.step('primary', () => poison('declined')).catch(() => flow.step('fallback', () => 1));
    await flow.publish('saved', 1);
    await flow.sleep('nap', days(1));
    try {
      await flow.step('ship', ship);
    } finally {
      await flow.step('report', () => 1);
    }
    return saved === values;
  });
  await using test = await testWorkflow(main);
  await test.start(main, START);
  await expect(test.result(main, '1')).rejects.toThrow('down');
  await test.retry(main, '1', { from: 'ship' });
  await test.advanceBy(1);

  expect(await test.describe(main, '1')).toMatchObject({ result: true, retries: 1 });
  expect(test.steps).toEqual(['save', 'primary', 'fallback', 'ship', 'report', 'ship', 'report']);
  expect(await test.published(topic<number>('saved'))).toEqual([1]);
  await expect(test.fork(main, '1', { id: '2', from: 'shop' })).rejects.toThrow('recorded steps: save, primary');
});

it('a forked workflow waits again for a signal that timed out, and a retried workflow is blocked if a completed step was renamed', async () => {
  const version = (step: string) =>
    define(async (flow) => {
      await flow.step(step, () => 1);
      if ((await flow.signal('ok', { timeoutMs: days(1) })) === undefined) throw flow.failure('too late');
    });
  await using test = await testWorkflow(version('charge'));
  await test.start('main', START);
  await expect(test.result('main', '1')).rejects.toThrow('too late');
  await test.fork('main', '1', { id: '2' });
  await test.signal('main', '2', 'ok', true);
  await test.result('main', '2');
  await test.restart(version('renamed'));
  await test.retry('main', '1', { from: 'ok' });

  await expect(test.result('main', '1')).rejects.toThrow('a result for step "charge"');
  expect(test.steps).toEqual(['charge']);
});

it('retrying a parent resumes its child at the failed step, but a new parent with the same id runs the child from the start', async () => {
  const ship = failingOn(1);
  const child = define(
    async (flow, input) => [await flow.step('charge', () => input), await flow.step('ship', ship)],
    'child',
  );
  const main = define((flow, input) => flow.child(child, input));
  await using test = await testWorkflow([main, child]);
  await test.start(main, START);
  await expect(test.result(main, '1')).rejects.toThrow('down');
  await test.retry(main, '1');
  expect(await test.result(main, '1')).toEqual([0, 2]);
  await test.workflows.delete(main, '1');
  await test.start(main, { id: '1', input: 9 });

  expect(await test.result(main, '1')).toEqual([9, 3]);
  expect(test.steps).toEqual(['charge', 'ship', 'ship', 'charge', 'ship']);
});

it.each(['cancel', 'terminate'] as const)(
  'after %s(), a retried workflow receives the signal it had not yet read, unless the retry starts from an earlier point',
  async (end) => {
    const main = define(async (flow) => {
      await flow.sleep('nap', days(1));
      return (await flow.signal('ok', { timeoutMs: days(1) })) ?? 'timed out';
    });
    await using test = await testWorkflow(main);
    for (const id of ['1', '2']) {
      await test.start(main, { id, input: 0 });
      await test.signal(main, id, 'ok', 'approved');
      await test.workflows[end](main, id);
      await expect(test.result(main, id)).rejects.toMatchObject({
        code: expect.stringMatching(/CANCELLED|TERMINATED/),
      });
    }
    await test.retry(main, '1');
    await test.retry(main, '2', { from: 'nap' });

    expect([await test.result(main, '1'), await test.result(main, '2')]).toEqual(['approved', 'timed out']);
  },
);

/** The booking is made `depth` workflows below `main`. Undoing it takes `undoMs`. */
function family(depth: number, undoMs: number) {
  const effects: string[] = [];
  let undoCalls = 0;
  const compensate = () => (++undoCalls === 1 ? retryAfter(undoMs) : void effects.push('unbook'));
  const booking = define(async (flow) => {
    await flow.step('book', () => void effects.push('book'), { compensate });
    await flow.sleep('hold', days(1));
  }, 'booking');
  const between = define((flow) => flow.child(booking, 0), 'between');
  const main = define((flow) => flow.child(depth === 1 ? booking : between, 0));
  return { effects, main, definitions: [main, between, booking] };
}

it.each([1, 2])('a workflow retry waits for the compensations of a cancelled child at depth %i', async (depth) => {
  const { effects, main, definitions } = family(depth, 3_000);
  await using test = await testWorkflow(definitions);
  await test.start(main, START);
  await test.advanceBy(1_000);
  await test.cancel(main, '1');
  await expect(test.result(main, '1')).rejects.toMatchObject({ code: 'WORKFLOW_CANCELLED' });
  await test.retry(main, '1');
  await test.result(main, '1');

  expect(effects).toEqual(['book', 'unbook', 'book']);
});

it("retrying a parent workflow is rejected while its child runs, and reuses the child's result once the child has completed", async () => {
  const { effects, main, definitions } = family(1, 0);
  await using test = await testWorkflow(definitions);
  await test.start(main, START);
  await test.advanceBy(1_000);
  await test.workflows.terminate(main, '1');
  await expect(test.result(main, '1')).rejects.toMatchObject({ code: 'WORKFLOW_TERMINATED' });
  await expect(test.retry(main, '1')).rejects.toMatchObject({
    code: 'ILLEGAL_STATE',
    message: expect.stringMatching(/its child "booking" .* is running/),
  });
  await test.advanceBy(days(2));
  await test.retry(main, '1');
  await test.result(main, '1');

  expect(effects).toEqual(['book']);
});

it('a workflow update returns its result across continueAsNew, and appears in traces and timelines', async () => {
  const sdk = new OtelSdk();
  sdk.register();
  onTestFinished(() => OtelSdk.unregister());
  const main = define(async (flow, initial) => {
    let total = initial;
    flow.setAttributes({ total: String(total) });
    flow.onUpdate('add', async (n) => (total += await flow.step('price', () => (n > 0 ? n : poison('no price')))));
    if (await flow.condition('changed', () => total > initial, { timeoutMs: days(1) })) {
      return flow.continueAsNew(total);
    }
    throw flow.failure('idle');
  });
  await using test = await testWorkflow(main, { telemetry: openTelemetry() });
  const handle = await test.start(main, START);
  expect(await test.update(main, '1', 'add', 2, { updateId: 'u' })).toBe(2);
  expect(await test.update(main, '1', 'add', 3)).toBe(5);
  expect(await test.update(main, '1', 'add', 2, { updateId: 'u' })).toBe(2);
  await expect(test.update(main, '1', 'add', 0)).rejects.toMatchObject({ code: 'WORKFLOW_STEP_FAILED' });
  await expect(test.result(main, '1')).rejects.toThrow('idle');
  expect(await handle.timeline()).toMatch(/attributes +\{"total":"5"\}.*update "add" +received.*update "add" +failed/s);
  await test.retry(main, '1');
  await test.advanceBy(1);

  expect(await handle.timeline()).toMatch(/retried +after run 3.*step "price" +kept from the earlier run/s);
  expect(sdk.spans.map(({ name }) => name)).toEqual(expect.arrayContaining(['update main', 'retry main']));
});

it("a parent workflow resends its child's start event if the event was lost with a deleted topic", async () => {
  const main = define((flow) => flow.child('child', 4));
  await using test = await testWorkflow(main);
  await test.start(main, START);
  await test.advanceBy(1_000);
  test.broker.deleteTopic('pulsework-workflow-child', { force: true });
  const definitions = [define(async (_flow, input) => input * 2, 'child')];
  await Promise.all([
    Workflows.start({ runtime: test.runtime, store: memoryWorkflowStore(), definitions }),
    test.advanceBy(30_000),
  ]);
  expect(await test.describe(main, '1')).toMatchObject({ status: 'running' });
  await test.advanceBy(minutes(1));

  expect(await test.describe(main, '1')).toMatchObject({ result: 8 });
});

it(
  'random workflows violate no invariant when they are retried, forked or interrupted by crashes',
  { timeout: 300_000 },
  async () => {
    for (let seed = 1; seed <= 25; seed++) {
      expect(await workflowRetriesCampaign.run(seed, 0, {}), `seed ${seed}`).toEqual([]);
    }
  },
);

it('signals that a retry did not read reach the run after continueAsNew before newer ones', async () => {
  const ship = failingOn(1);
  const main = define(async (flow, input) => {
    if (input === 1) return [await flow.signal('note'), await flow.signal('note'), await flow.signal('note')];
    if (await flow.step('reserve', () => flow.run === 1, { compensate: () => undefined })) {
      await flow.signal('note');
      await flow.signal('note');
      await flow.step('ship', ship);
    }
    await flow.sleep('nap', minutes(1));
    return flow.continueAsNew(1);
  });
  await using test = await testWorkflow(main);
  await test.start(main, START);
  for (const note of [1, 2]) await test.signal(main, '1', 'note', note);
  await test.settled();
  await test.retry(main, '1', { keepFinished: true });
  await test.signal(main, '1', 'note', 3);

  expect(await test.result(main, '1')).toEqual([1, 2, 3]);
});
