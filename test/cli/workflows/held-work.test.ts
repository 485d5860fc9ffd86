// What the commands and the log say about a held payment, before and after its cancellation.
import { seconds } from 'pulsework';
import type { WorkflowStore } from 'pulsework/workflow';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { running, startFleet } from '../../stories/support/story.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker, type DevBroker } from '../../support/servers/dev-broker.js';
import { heldOrders } from '../../support/workflow/held-orders.js';

let broker: DevBroker;
beforeAll(async () => void (broker = await startDevBroker()));
afterAll(() => broker.close());

async function withOrders(...ids: string[]) {
  const { bank, order, store, config } = heldOrders();
  const fleet = await startFleet(running(order), { workers: 1, workflowStore: store });
  for (const id of ids) await fleet.workflows.start(order, { id, input: null });
  await fleet.advanceBy(seconds(1));
  const run = (line: string) =>
    runCli(['workflows', ...line.split(' ')], { env: { PULSAR_URL: broker.serviceUrl }, config });
  const cancel = async (id: string) => {
    await fleet.workflows.cancel(order, id);
    await fleet.advanceBy(seconds(5));
    expect(await fleet.workflows.describe(order, id)).toMatchObject({ status: 'cancelled' });
  };
  const warnings = () => fleet.logs.filter(({ message }) => message.includes('onCancel'));
  return { bank, store, fleet, run, cancel, warnings };
}

describe('a cancellation', () => {
  it.each([
    { id: 'held', subject: 'a held step with a compensation' },
    { id: 'plain', subject: 'a held step without a compensation' },
    { id: 'failing', subject: 'a step that waits for its retry' },
    { id: 'parent', subject: 'the held step of a child' },
  ])('names $subject and its key in the preview and the log', async ({ id }) => {
    const { bank, run, cancel, warnings } = await withOrders(id);
    const [idempotencyKey] = bank.chargedKeys;

    const { stderr } = await run(`cancel order ${id} --dry-run`);
    await cancel(id);

    expect(stderr).toMatch(/^warning: 1 failing step \("take-payment"\) may have moved money.*may not undo that.*\n$/);
    expect(stderr).toContain(`the idempotency key ${idempotencyKey}.`);
    expect(warnings()).toMatchObject([
      { level: 'warn', message: expect.stringContaining("compensate: 'impossible'"), fields: { idempotencyKey } },
    ]);
  });

  it.each([
    { id: 'rerun', subject: 'a step that is rerun' },
    { id: 'default', subject: 'a failing step that has only a compensation' },
    { id: 'deferred', subject: 'a deferred step' },
    { id: 'waiting', subject: 'a wait for a signal' },
  ])('does not warn of $subject, and leaves no charge', async ({ id }) => {
    const { bank, run, cancel, warnings } = await withOrders(id);
    bank.answers = true;

    expect(await run(`cancel order ${id} --dry-run`)).toMatchObject({ code: 0, stderr: '' });
    await cancel(id);

    expect(warnings().filter(({ message }) => message.includes("'rerun'"))).toEqual([]);
    expect(bank.chargedKeys.size).toBe(0);
  });

  it('warns before its question, and not of a cleanup step', async () => {
    const { run } = await withOrders('held', 'cleanup');

    expect((await run('cancel order held')).stderr).toMatch(/^warning: .*\nCancel workflow/);
    expect((await run('cancel order cleanup --dry-run')).stderr).toBe('');
  });
});

it('`cancel-all` warns in one line, and lists each key once with --json', async () => {
  const { bank, run } = await withOrders('held-1', 'held-2', 'rerun-1', 'waiting-1', 'parent');
  const keys = [...bank.chargedKeys].filter((key) => !key.includes('rerun'));

  const { stderr } = await run('cancel-all order --dry-run');
  const { stepsAtRisk } = JSON.parse((await run('cancel-all order --dry-run --json')).stdout) as {
    stepsAtRisk: object[];
  };

  expect(stderr).toMatch(/^warning: 3 failing steps \("take-payment"\).*--json.*\nSelected 27 workflows\.\n$/);
  expect(new Set(stepsAtRisk)).toEqual(
    new Set(keys.map((idempotencyKey) => ({ step: 'take-payment', idempotencyKey }))),
  );
});

describe.each(['cancel order parent', 'cancel-all order --id parent'])('`%s` of 22 children', (command) => {
  it('reads only 20 of them with --yes, and says so', async () => {
    const { store, run } = await withOrders('parent');
    const read = vi.spyOn(store, 'read');

    const { code, stderr } = await run(`${command} --yes`);

    expect(new Set(read.mock.calls.map(([{ id }]) => id).filter((id) => id !== 'parent')).size).toBe(20);
    expect([code, stderr]).toEqual([0, expect.stringMatching(/^Only 20 children were checked/)]);
  });

  it.each(['', ' --yes --dry-run'])('reads all of them for a preview with "%s"', async (flags) => {
    const { run } = await withOrders('parent');

    const { stderr } = await run(command + flags);

    expect(stderr).toMatch(/^warning: 1 failing step/);
    expect(stderr).not.toContain('were checked');
  });
});

describe('a history that is not valid JSON', () => {
  function damage(store: WorkflowStore, id: string): void {
    const read = store.read.bind(store);
    store.read = (key, ...rest) => (key.id === id ? Promise.reject(new SyntaxError('bad JSON')) : read(key, ...rest));
  }

  it('does not stop the selection of `cancel-all`', async () => {
    const { store, run } = await withOrders('held-1', 'held-2');
    damage(store, 'held-2');

    const { code, stderr } = await run('cancel-all order --dry-run');

    expect(code).toBe(0);
    expect(stderr).toContain('Selected 2 workflows.');
    expect(stderr).toContain('warning: 1 workflow could not be checked for steps that may have moved money');
  });

  it('does not fail the termination of a parent that has ended', async () => {
    const { store, fleet, cancel } = await withOrders('parent');
    await cancel('parent');
    damage(store, 'waiting-0-of-parent');

    await expect(fleet.workflows.terminate('order', 'parent', { children: true })).resolves.toBeUndefined();

    expect(fleet.logs.filter(({ message }) => message.startsWith('terminate()'))).toMatchObject([
      { level: 'warn', fields: { id: 'parent', error: { message: 'bad JSON' } } },
    ]);
  });
});

it('`cancel --terminate` announces the termination of a child only with --children', async () => {
  const { run } = await withOrders('parent');

  expect((await run('cancel order parent --terminate --children --dry-run')).stderr).toContain('also terminates');
  expect(await run('cancel order parent --terminate --dry-run')).toMatchObject({
    code: 0,
    stderr: expect.not.stringContaining('also terminates'),
  });
});

it('`cancel --yes` still warns of a held step', async () => {
  const { run } = await withOrders('held');

  expect((await run('cancel order held --yes')).stderr).toMatch(/^warning: 1 failing step.*\n$/);
});

it('the log has the key of a held step with a compensation as soon as the workflow is stuck', async () => {
  const { bank, fleet } = await withOrders('held');

  expect(fleet.logs.filter(({ message }) => message.startsWith('workflow is stuck'))).toMatchObject([
    { fields: { idempotencyKey: [...bank.chargedKeys][0] } },
  ]);
});

it('`show` gives the status of the children, and lists a stuck one first however late it started', async () => {
  const { run } = await withOrders('parent');

  const children = (await run('show order parent')).stdout.match(/^status of child .*/gm);

  expect(children?.slice(0, 2)).toEqual([
    'status of child order "held-21-of-parent": stuck',
    'status of child order "waiting-0-of-parent": running',
  ]);
  expect(children).toHaveLength(20);
});

it('`show` prints the `child:` lines in start order, and ends each with the id', async () => {
  const { run } = await withOrders('parent');

  expect((await run('show order parent')).stdout.match(/^(child:|and) .*/gm)).toEqual([
    ...Array.from({ length: 20 }, (_, index) => `child: order "waiting-${index}-of-parent"`),
    'and 2 more (--json has all children)',
  ]);
});
