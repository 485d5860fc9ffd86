// The questions, warnings and hints of the commands that act on workflows.
import { hours, poison, retryAfter, seconds } from 'pulsework';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { running, startFleet } from '../../stories/support/story.js';
import { runCli, type CliSetup } from '../../support/fixtures/run-cli.js';
import { startDevBroker, type DevBroker } from '../../support/servers/dev-broker.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';

const order = define('order', async (flow, input) => {
  await flow.step('note', () => input);
  await flow.step('log', () => undefined);
  if (flow.id === 'waiting') await flow.signal('paid');
  if (flow.id === 'retrying') await flow.step('ship', () => retryAfter(hours(1)));
  if (flow.id === 'failed') await flow.step('ship', () => poison('closed'));
  if (flow.id === 'stuck') {
    await flow.step('ship', () => retryAfter(1), { redelivery: { maxDeliveries: 1 }, onExhausted: 'hold' });
  }
});

let dev: DevBroker;

beforeAll(async () => {
  dev = await startDevBroker();
});
afterAll(() => dev.close());

/** The id of an order says how far it gets. */
async function withOrders(ids: readonly string[], input: unknown = null) {
  const workflowStore = memoryWorkflowStore();
  const fleet = await startFleet(running(order), { workers: 1, workflowStore });
  for (const id of ids) await fleet.workflows.start(order, { id, input });
  await fleet.advanceBy(seconds(1));
  const store = storeWith(workflowStore, { name: 'shared', close: async () => undefined });
  const setup = { env: { PULSAR_URL: dev.serviceUrl }, config: { workflows: { store, definitions: [order] } } };
  const run = (line: string, extra?: CliSetup) => runCli(['workflows', ...line.split(' ')], { ...setup, ...extra });
  return { fleet, run };
}

describe('`unpause`', () => {
  const PAUSED = 'The type order is paused, so nothing runs until "pulsework workflows unpause order".\n';
  const STUCK = '1 workflow stays stuck. Use "pulsework workflows resume-all order".\n';

  it.each([
    ['order', 'stuck', true, STUCK],
    ['order', 'waiting', true, ''],
    ['order waiting', 'waiting', true, PAUSED],
    ['order waiting', 'waiting', false, ''],
  ])('%s says what still holds back a %s order (type paused: %s)', async (target, id, isTypePaused, stderr) => {
    const { fleet, run } = await withOrders([id]);
    if (isTypePaused) await fleet.workflows.pauseType('order');

    expect(await run(`unpause ${target}`)).toMatchObject({ code: 0, stderr });
  });
});

it.each([
  ['cancel order waiting', 2, /^Cancel workflow .*waiting.*\?$/m],
  ['cancel order waiting --terminate', 2, /^Terminate workflow .*waiting.*\?$/m],
  ['retry order done --dry-run', 1, /is completed; only a failed, cancelled or terminated workflow can be retried/],
  ['retry order done --from note', 1, /^(?![^]*Finished work)[^]*completed/],
  ['fork-all order --from note --suffix=', 2, /--suffix must not be empty/],
])('`%s` stops with the exit code %i', async (line, code, stderr) => {
  const { run } = await withOrders(['waiting', 'done']);

  expect(await run(line)).toMatchObject({ code, stdout: '', stderr: expect.stringMatching(stderr) });
});

it('`fork-all` forks the original again if its earlier fork was cancelled', async () => {
  const { fleet, run } = await withOrders(['done']);
  await fleet.workflows.fork('order', 'done', { id: 'waiting', from: 'note' });
  await fleet.advanceBy(seconds(1));
  await fleet.workflows.handle('order', 'waiting').cancel();
  await fleet.advanceBy(seconds(1));

  expect((await run('fork-all order --from note --suffix=-b --dry-run --json')).json()).toMatchObject([
    { workflows: [{ id: 'done', forkId: 'done-b' }] },
  ]);
});

it('`run-retries` selects a workflow that has an unread signal', async () => {
  const { fleet, run } = await withOrders(['retrying']);
  await fleet.workflows.signal('order', 'retrying', 'paid', true);
  await fleet.advanceBy(seconds(1));

  expect((await run('run-retries order --dry-run --json')).json()).toMatchObject([{ workflows: [{ id: 'retrying' }] }]);
});

describe('`show`', () => {
  it.each([
    [498, `"${'x'.repeat(498)}"`],
    [499, `"${'x'.repeat(499)}... (--json has all of it)`],
  ])('shortens a result of %i characters only if its JSON exceeds 500, and omits an empty one', async (size, shown) => {
    const { run } = await withOrders(['done'], 'x'.repeat(size));

    expect((await run('show order done')).stdout.match(/^(result of step|and \d).*/gm)).toEqual([
      `result of step "note": ${shown}`,
    ]);
  });

  it('prints the signals that an ended workflow never read', async () => {
    const { fleet, run } = await withOrders(['waiting']);
    await fleet.workflows.signal('order', 'waiting', 'payed', 5);
    await fleet.workflows.signal('order', 'waiting', 'paid', true);
    await fleet.advanceBy(seconds(1));

    expect((await run('show order waiting')).stdout.match(/^unread signal.*/gm)).toEqual(['unread signal "payed": 5']);
  });
});

it.each([
  { hooks: ['aroundPublish', 'onReceive'], flags: [], isRefused: true },
  { hooks: ['aroundPublish'], flags: [], isRefused: true },
  { hooks: ['aroundPublish'], flags: ['--dry-run'], isRefused: true },
  { hooks: ['aroundPublish', 'onReceive'], flags: ['--raw'], isRefused: false },
  { hooks: ['onReceive'], flags: [], isRefused: false },
])('`publish` bypasses a publishing plugin only with --raw: %j', async ({ hooks, flags, isRefused }) => {
  const plugin = { name: 'cipher', ...Object.fromEntries(hooks.map((hook) => [hook, () => undefined])) };

  const { code, stdout, stderr } = await runCli(['publish', 'orders', '--data', '1', ...flags], {
    env: { PULSAR_URL: dev.serviceUrl },
    config: { plugins: [plugin] },
  });

  expect(code).toBe(isRefused ? 2 : 0);
  expect(stderr.includes('does not run the plugin "cipher"')).toBe(isRefused);
  expect(stdout.includes('Published 1 message')).toBe(!isRefused);
});

describe('the notes of `fork-all`', () => {
  const REPEATS = 'Finished work that may run again (1): step "log".';

  it.each([
    ['name the warning of one order', ['a'], [`a: ${REPEATS}`, 'Selected 1 workflow.']],
    ['name the warning of two orders once', ['a', 'b'], [`b and 1 more: ${REPEATS}`, 'Selected 2 workflows.']],
    ['say that no order was selected', [], ['No workflows to fork.', 'Selected 0 workflows.']],
  ])('%s', async (_, ids, lines) => {
    const { run } = await withOrders(ids);

    expect(await run('fork-all order --from log --dry-run')).toMatchObject({
      code: 0,
      stderr: `${lines.join('\n')}\n`,
    });
  });

  it('count the workflows that are left out', async () => {
    const { fleet, run } = await withOrders(['a']);
    await (await fleet.workflows.fork('order', 'a', { id: 'copy', from: 'log' })).result();

    expect((await run('fork-all order --from log --dry-run')).stderr.match(/^Left out.*/gm)).toEqual([
      'Left out 1 workflow: already forked (a new --suffix forks again).',
      'Left out 1 workflow: created by a fork.',
    ]);
  });

  it('do not count a fork that was deleted, and neither does `show`', async () => {
    const { fleet, run } = await withOrders(['a']);
    const fork = await fleet.workflows.fork('order', 'a', { id: 'copy', from: 'log' });
    await fork.result();
    await fork.delete();

    expect((await run('fork-all order --from log --dry-run')).stderr).toMatch(/Selected 1 workflow\.\n$/);
    expect((await run('show order a')).stdout).not.toContain('fork:');
  });

  it.each([
    ['', false],
    [' --without-signals', true],
  ])('with the flags "%s" say whether a fork waits for its signal again: %s', async (flag, waitsAgain) => {
    const { fleet, run } = await withOrders(['waiting']);
    await fleet.workflows.signal('order', 'waiting', 'paid', true);
    await fleet.advanceBy(seconds(1));

    const { code, stderr } = await run(`fork-all order --from log --dry-run${flag}`);

    expect([code, stderr.includes('would wait again')]).toEqual([0, waitsAgain]);
  });
});

it.each(['retry-all order', 'fork-all order --status failed --from ship'])(
  '`%s` has no note on a plain failure, unless the type is paused',
  async (line) => {
    const { fleet, run } = await withOrders(['failed']);

    expect((await run(`${line} --dry-run`)).stderr).toBe('Selected 1 workflow.\n');
    await fleet.workflows.pauseType('order');
    expect((await run(`${line} --dry-run`)).stderr).toMatch(/^The type order is paused, /);
  },
);

it.each([
  ['', 'cancel'],
  [' --terminate', 'terminate'],
])('`cancel --dry-run%s` reports the action %s, and neither children nor dropped starts', async (flag, action) => {
  const { run } = await withOrders(['waiting']);

  expect((await run(`cancel order waiting --dry-run --json${flag}`)).json()).toEqual([
    { name: 'order', id: 'waiting', status: 'running', action, dryRun: true },
  ]);
});

it('`show` prints only the values and relatives that a workflow has', async () => {
  const { run } = await withOrders(['waiting'], 5);
  const [json] = (await run('show order waiting --json')).json();

  expect((await run('show order waiting')).stdout.match(/^(input|parent|result|child|fork):.*/gm)).toEqual([
    'input: 5',
  ]);
  expect(['children', 'forks', 'waitingStarts'].filter((name) => name in (json as object))).toEqual([]);
});

it.each<[string, string, CliSetup, boolean]>([
  ['asks in a terminal', '', { tty: true, stdin: 'n\n' }, true],
  ['does not ask with `--json`', ' --json', { tty: true, stdin: 'n\n' }, false],
  ['does not ask without a terminal', '', {}, false],
])('before it repeats the work of a fork, `retry` %s', async (_, flag, setup, asks) => {
  const { fleet, run } = await withOrders(['failed']);
  await (await fleet.workflows.fork('order', 'failed', { id: 'copy', from: 'ship' })).result();

  const { code, stderr } = await run(`retry order failed --from ship${flag}`, setup);

  expect([code, stderr.includes('Retry anyway?')]).toEqual([asks ? 1 : 0, asks]);
});
