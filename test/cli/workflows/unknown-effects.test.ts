// How an operator answers a saga's question with `mark-failed`, `mark-done` and `retry`.
import { minutes } from 'pulsework';
import { memoryWorkflowStore, type WorkflowClient } from 'pulsework/workflow';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { running, startFleet } from '../../stories/support/story.js';
import { runAndConfirm } from '../../support/fixtures/run-and-confirm.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker, type DevBroker } from '../../support/servers/dev-broker.js';
import { lostAnswers } from '../../support/workflow/lost-answers.js';
import { storeWith } from '../../support/workflow/store-with.js';

let dev: DevBroker;

beforeAll(async () => {
  dev = await startDevBroker();
});
afterAll(() => dev.close());

/** @param courier `down` means that the shipments have had no effect. It works again when this returns. */
async function withOrders(courier: 'down' | 'silent', ...ids: readonly string[]) {
  const { providers, order, part } = lostAnswers();
  const workflowStore = memoryWorkflowStore();
  const fleet = await startFleet(running(order, part), { workers: 1, workflowStore });
  const settle = () => fleet.advanceBy(minutes(2));
  providers[courier].add('ship');
  for (const id of ids) await fleet.workflows.start(order, { id, input: null });
  await settle();
  providers.down.clear();
  providers.silent.clear();
  // The workers' clock is virtual, so a command must take its time from the store.
  const now = async () => fleet.clock.now();
  const store = storeWith(workflowStore, { name: 'shared', close: async () => undefined, now });
  const setup = { env: { PULSAR_URL: dev.serviceUrl }, config: { workflows: { store, definitions: [order, part] } } };
  const argsOf = (line: string) => ['workflows', ...line.split(' ')];
  const run = (line: string) => runCli(argsOf(line), setup);
  const confirmAfter = (line: string, change: () => Promise<unknown>) => runAndConfirm(argsOf(line), setup, change);
  const stateOf = async (id: string) => [
    (await fleet.workflows.describe(order, id))?.status,
    ...providers.effectsOf(id),
  ];
  return { fleet, providers, run, confirmAfter, settle, stateOf };
}

async function childIdOf(workflows: WorkflowClient): Promise<string> {
  const { journal } = await workflows.handle('order', 'nested').history();
  return journal.flatMap((entry) => (entry.kind === 'command' ? (entry.child ?? []) : []))[0] ?? '';
}

describe('`mark-failed`', () => {
  it.each(['plain', 'held'])('lets the %s order refund, with the command that `show` prints', async (id) => {
    const { run, settle, stateOf } = await withOrders('down', id);
    const command = /pulsework workflows (mark-failed \w+ \w+ \w+)/.exec((await run(`show order ${id}`)).stdout)?.[1];

    expect((await run(`${command} --dry-run`)).stdout).toContain('Would mark the step "ship" in workflow');
    expect(await run(`${command}`)).toMatchObject({ code: 2 });
    await settle();
    expect(await stateOf(id)).toEqual(['stuck', 'charge']);

    expect((await run(`${command} --yes`)).stdout).toContain('step marked as failed');
    await settle();
    expect(await run(`${command} --yes`)).toMatchObject({ code: 1 });
    expect(await stateOf(id)).toEqual(['failed', 'charge', 'refund']);
    expect((await run(`show order ${id}`)).stdout).toContain('marked as failed');
  });

  it('lists the key that the provider has seen for each item of a map', async () => {
    const { providers, run } = await withOrders('silent', 'map');

    const { stdout } = await run('mark-failed order map --all-steps --dry-run');

    expect(providers.keysOf('ship', 'map')).toHaveLength(3);
    for (const key of providers.keysOf('ship', 'map')) expect(stdout).toContain(key);
  });

  it('warns that a step has returned a value after its timeout', async () => {
    const { run } = await withOrders('silent', 'late');

    expect((await run('mark-failed order late ship --dry-run')).stderr).toContain('returned a value after its abort');
  });

  it('marks all items of a map with --all-steps', async () => {
    const { run, settle, stateOf } = await withOrders('down', 'map');

    expect((await run('mark-failed order map --all-steps --yes')).stdout).toContain('3 steps marked as failed');

    await settle();
    expect(await stateOf('map')).toEqual(['failed', 'charge', 'refund']);
  });

  it.each([
    'mark-failed order plain --yes',
    'mark-failed order plain ship --all-steps --yes',
    'mark-done-all order --yes',
  ])('rejects `%s`, which does not say which steps it means', async (line) => {
    const { run } = await withOrders('down', 'plain');

    expect(await run(line)).toMatchObject({ code: 2, stderr: expect.stringContaining('either a step or --all-steps') });
  });
});

describe('`mark-done --all-steps`', () => {
  it('settles all completed children in one call', async () => {
    const { run, settle, stateOf } = await withOrders('down', 'parent');

    expect((await run('mark-done order parent --all-steps --yes')).stdout).toContain('3 steps marked as done');

    await settle();
    expect(await stateOf('parent')).toEqual(['failed', 'charge', 'pack', 'pack', 'pack', 'refund']);
  });

  it('does not mark a refund that has failed while its question was open', async () => {
    const { fleet, providers, confirmAfter, settle, stateOf } = await withOrders('down', 'parent');
    providers.down.add('refund');

    const result = await confirmAfter('mark-done order parent --all-steps', () =>
      fleet.workflows.markDone('order', 'parent', { all: true }).then(settle),
    );

    await settle();
    expect(result).toMatchObject({ code: 1, stderr: expect.stringContaining('has changed since it was shown') });
    expect(await stateOf('parent')).toEqual(['stuck', 'charge', 'pack', 'pack', 'pack']);
  });
});

describe('`mark-failed-all` and `mark-done-all`', () => {
  it('mark only the runs that wait at the step, and a repeat marks none', async () => {
    const { run, settle, stateOf } = await withOrders('down', 'plain', 'held', 'parent');

    expect((await run('mark-failed-all order charge --yes')).stderr).toContain('No workflows wait at a step');
    expect((await run('mark-failed-all order ship --dry-run')).stderr).toContain('Selected 2 workflows.');
    expect((await run('mark-failed-all order ship --yes')).stdout).toContain('Marked the steps of 2 workflows.');
    await settle();

    expect(await run('mark-failed-all order ship --yes')).toMatchObject({ code: 0, stdout: '' });
    expect(await stateOf('plain')).toEqual(['failed', 'charge', 'refund']);
    expect(await stateOf('held')).toEqual(['failed', 'charge', 'refund']);
    expect(await stateOf('parent')).toEqual(['stuck', 'charge', 'pack', 'pack', 'pack']);
  });

  it('settle the children of many parents, and leave a held step alone', async () => {
    const { run, settle, stateOf } = await withOrders('down', 'parent-1', 'parent-2', 'held');

    expect(await run('mark-done-all order --all-steps --yes')).toMatchObject({ code: 0 });

    await settle();
    for (const id of ['parent-1', 'parent-2']) {
      expect(await stateOf(id)).toEqual(['failed', 'charge', 'pack', 'pack', 'pack', 'refund']);
    }
    expect(await stateOf('held')).toEqual(['stuck', 'charge']);
  });

  it('report a run in which several steps have the name', async () => {
    const { run } = await withOrders('down', 'parent');

    expect(await run('mark-done-all order part --yes')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('several steps named "part"'),
    });
  });
});

describe('`retry` of a waiting rollback', () => {
  it.each(['plain', 'nested'])('completes the %s order with one charge and one parcel', async (id) => {
    const { run, settle, stateOf } = await withOrders('silent', id);

    const preview = await run(`retry order ${id} --dry-run`);
    expect(preview.stdout).toContain('same idempotency key');
    expect(preview.stderr).not.toContain('new idempotency key');
    expect((await run(`retry order ${id}`)).stdout).toContain('retried');

    await settle();
    expect(await stateOf(id)).toEqual(['completed', 'charge', 'ship']);
  });

  it('rejects a retry of the failed child alone, which would ship again under a new key', async () => {
    const { fleet, run, settle, stateOf } = await withOrders('silent', 'nested');
    const childId = await childIdOf(fleet.workflows);
    const remedy = 'the compensation of "order" "nested" waits for it; retry that workflow instead';

    await expect(fleet.workflows.handle('part', childId).retry()).rejects.toThrow(remedy);
    expect((await run(`retry part ${childId} --dry-run`)).stderr).toContain(remedy);
    expect((await run('retry-all part --status failed --yes')).stderr).toContain('it is a child');
    await run('retry order nested');

    await settle();
    expect(await stateOf('nested')).toEqual(['completed', 'charge', 'ship']);
  });

  it('rejects a retry after the failed child was deleted with its key', async () => {
    const { fleet, run, settle, stateOf } = await withOrders('silent', 'nested');
    expect(await run(`delete part ${await childIdOf(fleet.workflows)} --yes`)).toMatchObject({ code: 0 });

    await expect(fleet.workflows.handle('order', 'nested').retry()).rejects.toThrow('is gone');
    expect(await run('retry order nested --dry-run')).toMatchObject({ code: 1 });

    await settle();
    expect(await stateOf('nested')).toEqual(['stuck', 'charge', 'ship']);
  });

  it('lets the child run again once the question has an answer', async () => {
    const { fleet, run, settle, stateOf } = await withOrders('down', 'nested');
    await run('mark-failed order nested part --yes');
    await settle();

    expect(await run(`retry part ${await childIdOf(fleet.workflows)} --yes`)).toMatchObject({ code: 0 });

    await settle();
    expect(await stateOf('nested')).toEqual(['failed', 'charge', 'refund', 'ship']);
  });

  it('says that it does not repeat a step whose failure the code has caught', async () => {
    const { run } = await withOrders('silent', 'caught');

    const { stdout } = await run('retry order caught --dry-run');

    expect(stdout).toContain('It keeps the failure of "ship"');
    expect(stdout).not.toContain('same idempotency key');
  });

  it('names the remedies for a completed child, which a resume alone does not settle', async () => {
    const { fleet } = await withOrders('down', 'parent');
    const remedy = 'give flow.child() a "compensate" and resume';

    await expect(fleet.workflows.handle('order', 'parent').retry()).rejects.toThrow(remedy);
    await expect(fleet.workflows.markFailed('order', 'parent', { all: true })).rejects.toThrow(remedy);
  });

  it('fails, also in a dry run, once the rollback has undone a step', async () => {
    const { run, settle, stateOf } = await withOrders('silent', 'undone');

    expect(await run('retry order undone --dry-run')).toMatchObject({ code: 1 });
    expect(await run('retry order undone')).toMatchObject({ code: 1 });

    await settle();
    expect(await stateOf('undone')).toEqual(['stuck', 'charge', 'ship', 'insure', 'uninsure']);
  });

  it('in bulk tries a held step again, and leaves out a cancelled order', async () => {
    const { fleet, run, settle, stateOf } = await withOrders('silent', 'plain-1', 'plain-2', 'held', 'nested');
    await fleet.workflows.cancel('order', 'plain-2');
    await settle();

    expect(await run('retry order plain-2 --dry-run')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('was cancelled, and a retry would revive it'),
    });
    const { code, stderr } = await run('retry-all order --status stuck --yes');

    await settle();
    expect([code, stderr]).toEqual([0, expect.stringContaining('Left out plain-2: it was cancelled,')]);
    for (const id of ['plain-1', 'nested', 'held']) expect(await stateOf(id)).toEqual(['completed', 'charge', 'ship']);
    expect(await stateOf('plain-2')).toEqual(['stuck', 'charge', 'ship']);
  });
});
