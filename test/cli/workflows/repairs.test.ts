// The commands that repair workflows revive nothing that was cancelled, and name what may be paid twice.
import { Runtime, defineHandler, fixedBackoff, poison, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import {
  Workflows,
  defineWorkflow,
  memoryWorkflowStore,
  stepFailure,
  type ExtendedFlow,
  type WorkflowsOptions,
} from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { runCli, type CliSetup } from '../../support/fixtures/run-cli.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';
import { define, withCleanup } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';

type Plans = Record<string, (flow: ExtendedFlow) => Promise<unknown>>;

const twice = { redelivery: { maxDeliveries: 2, backoff: fixedBackoff(100) } };
const timeOut = () => Promise.reject(new Error('no answer'));
const refuse = (flow: ExtendedFlow, name: string) => flow.step(name, () => poison('declined'), { onCancel: 'finish' });
const requests = topic<string>('requests');
const bank = defineHandler({
  name: 'bank',
  source: requests,
  subscription: 'bank',
  redelivery: { maxDeliveries: 1 },
  handle: (delivery) =>
    delivery.payload === 'refuse' ? stepFailure(delivery, 'declined', { retry: false }) : timeOut(),
});

/** Starts an order for each plan, in virtual time. A child runs the plan that its input names. */
async function open(plans: Plans, childPlans: Plans = {}, more: WorkflowsOptions['definitions'] = []) {
  const clock = new FakeClock();
  const store = storeWith(memoryWorkflowStore(), { name: 'shared', close: async () => undefined });
  const runtime = await Runtime.start({ transport: embedded({ clock }), clock, handlers: [bank] });
  const definitions = [
    define('order', (flow) => plans[flow.id]!(flow)),
    define('part', (flow, plan) => childPlans[String(plan)]!(flow)),
    ...more,
  ];
  const workflows = await Workflows.start({ runtime, store, definitions });
  const broker = await startDevBroker();
  onTestFinished(async () => {
    await Promise.all([runtime.close(), broker.close()]);
  });
  for (const id of Object.keys(plans)) {
    await workflows.start('order', { id, input: null, ...(id === 'timed-out' && { timeoutMs: 500 }) });
  }
  await clock.advanceBy(1_000);
  const setup = { env: { PULSAR_URL: broker.serviceUrl }, config: { workflows: { store, definitions } } };
  const run = (line: string, extra?: CliSetup) => runCli(['workflows', ...line.split(' ')], { ...setup, ...extra });
  return { clock, workflows, run };
}

const waitThenUnlock = (flow: ExtendedFlow) => withCleanup(flow.signal('packed'), () => refuse(flow, 'unlock'));

it('retry-all leaves out every failed run that was cancelled, and only --id selects one', async () => {
  const cancelled: Plans = {
    cleanup: waitThenUnlock,
    'own-error': (flow) => flow.signal('packed').catch(() => Promise.reject(new Error('gave up'))),
    swallowed: (flow) => flow.signal('packed').catch(() => flow.sleep('rest', 100).then(() => refuse(flow, 'ship'))),
    compensating: async (flow) => {
      const compensate = { run: (_: unknown, { attempt }: { attempt: number }) => (attempt > 1 ? 1 : timeOut()) };
      await flow.step('charge', () => 1, {
        compensate: { ...compensate, redelivery: { backoff: fixedBackoff(1_500) } },
      });
      await refuse(flow, 'ship');
    },
  };
  const others: Plans = {
    failed: (flow) => refuse(flow, 'ship'),
    'timed-out': waitThenUnlock,
    'stopped-child': (flow) =>
      Promise.all([
        flow.child('part', 'wait', { compensate: () => 0 }),
        flow.sleep('rest', 100).then(() => refuse(flow, 'ship')),
      ]),
  };
  const { clock, workflows, run } = await open({ ...cancelled, ...others }, { wait: (flow) => flow.signal('packed') });
  for (const id of Object.keys(cancelled)) await workflows.cancel('order', id);
  await clock.advanceBy(2_000);
  const leftOut = Object.keys(cancelled).toSorted();
  const idsOf = (list: readonly { id: string }[] = []) => list.map(({ id }) => id).toSorted();

  for (const filter of ['', ' --status failed']) {
    const [preview] = (await run(`retry-all order --dry-run --json${filter}`)).json() as Record<
      string,
      { id: string }[]
    >[];
    expect(idsOf(preview?.['leftOutCancelled'])).toEqual(leftOut);
  }
  // Its own order has stopped that child.
  expect((await run('retry-all order --dry-run')).stderr).not.toContain('Cancelled or terminated children');
  expect(await run('retry-all order --yes')).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('Retried 3 workflows.'),
    stderr: expect.stringMatching(/Left out .*cleanup.*: it was cancelled,/),
  });
  expect(idsOf(await workflows.list({ name: 'order', status: 'failed' }))).toEqual(leftOut);

  expect(await run('retry-all order --id swallowed --yes')).toMatchObject({
    stdout: expect.stringContaining('Retried 1 workflow.'),
    stderr: expect.stringContaining('the retry revives it'),
  });
});

const leftOutAsCancelled = (stderr: string) =>
  /Left out (.*): it was cancelled/.exec(stderr)?.[1]?.split(', ').toSorted();

const revivedChildren = (stderr: string) =>
  (
    stderr
      .match(/Cancelled or terminated children [^.]*/g)
      ?.join()
      .match(/c-\d/g) ?? []
  ).toSorted();

/** Two orders fail, because an operator cancels a child and a grandchild that hang. */
async function openWithCancelledChildren() {
  const reserve = (flow: ExtendedFlow) => flow.step('reserve', () => 1);
  const opened = await open(
    {
      child: (flow) => reserve(flow).then(() => flow.child('part', 'wait', { id: 'c-1' })),
      grandchild: (flow) => reserve(flow).then(() => flow.child('part', 'nest')),
    },
    {
      wait: (flow) => flow.signal('packed'),
      nest: (flow) => flow.child('part', 'unlock', { id: 'c-2' }),
      unlock: waitThenUnlock,
    },
  );
  for (const id of ['c-1', 'c-2']) await opened.workflows.cancel('part', id);
  await opened.clock.advanceBy(2_000);
  return opened;
}

it('retry-all leaves out a run that failed because its child was cancelled', async () => {
  const { workflows, run } = await openWithCancelledChildren();

  expect((await run('retry-all order --yes --json')).json()).toMatchObject([
    { completed: 0, leftOutCancelled: { length: 2 } },
  ]);
  expect(await workflows.list({ name: 'order', status: 'failed' })).toHaveLength(2);
});

it('fork-all leaves out a run that failed because its child was cancelled', async () => {
  const { workflows, run } = await openWithCancelledChildren();

  expect((await run('fork-all order --status failed --from reserve --yes --json')).json()).toMatchObject([
    { completed: 0, leftOutCancelled: { length: 2 } },
  ]);
  expect(await workflows.list({ name: 'order' })).toHaveLength(2);
});

describe('fork-all of a child type', () => {
  /** Each order charges and starts a part. No part can ship. */
  async function openWithEndedParts() {
    const ledger: string[] = [];
    const charge = (flow: ExtendedFlow) =>
      flow.step('charge', () => 1, { compensate: () => void ledger.push(`refund ${flow.id}`) });
    const ship = (flow: ExtendedFlow) => refuse(flow, 'ship');
    const opened = await open(
      {
        a: (flow) => charge(flow).then(() => flow.child('part', 'ship', { id: 'failed' })),
        b: async (flow) => {
          await charge(flow);
          const failing = flow.sleep('rest', 100).then(() => refuse(flow, 'invoice'));
          await Promise.all([flow.child('part', 'wait', { id: 'cancelled' }), failing]);
        },
        c: (flow) => flow.startChild('part', 'ship', { id: 'detached' }),
        d: (flow) => flow.child('part', 'try', { id: 'completed' }),
      },
      {
        ship,
        try: (flow) => ship(flow).catch(() => 0),
        wait: (flow) => ship(flow).catch(() => flow.signal('packed')),
      },
    );
    expect(ledger.toSorted()).toEqual(['refund a', 'refund b']);
    async function forkParts(filter: string) {
      const { stderr } = await opened.run(`fork-all part --from ship --yes ${filter}`);
      const parts = await opened.workflows.list({ name: 'part' });
      const forks = parts.map(({ id }) => id).filter((id) => id.endsWith('-fork'));
      return { forks, leftOut: stderr.match(/(?<=Left out )\w+(?=: it is a child)/g) ?? [] };
    }
    return forkParts;
  }

  it.each([
    { status: 'failed', forks: ['detached-fork'] },
    { status: 'cancelled', forks: [] },
  ])('leaves out the $status child of a refunded order', async ({ status, forks }) => {
    const forkParts = await openWithEndedParts();

    expect(await forkParts(`--status ${status}`)).toEqual({ forks, leftOut: [status] });
  });

  it.each([
    { name: 'a completed child', filter: '--status completed', id: 'completed' },
    { name: 'a failed child that --id selects', filter: '--status failed --id failed', id: 'failed' },
  ])('forks $name', async ({ filter, id }) => {
    const forkParts = await openWithEndedParts();

    expect(await forkParts(filter)).toEqual({ forks: [`${id}-fork`], leftOut: [] });
  });
});

it('fork-all forks a run that has cancelled its own child because of a failure', async () => {
  const { run } = await open(
    {
      a: (flow) =>
        Promise.all([
          flow.child('part', 'wait', { compensate: () => 0 }),
          flow.sleep('rest', 100).then(() => refuse(flow, 'ship')),
        ]),
    },
    { wait: (flow) => flow.signal('packed') },
  );

  expect((await run('fork-all order --status failed --from part --yes')).stdout).toContain('Forked 1 workflow.');
});

it.each([
  ['retry-all order --id child', ['c-1']],
  ['retry-all order --id grandchild', ['c-2']],
  ['fork-all order --status failed --from reserve --id child', ['c-1']],
  ['fork-all order --status failed --from reserve --id grandchild', ['c-2']],
])('"%s" names each cancelled child whose work runs again', async (line, children) => {
  const { run } = await openWithCancelledChildren();
  const { stderr } = await run(`${line} --dry-run`);

  expect(revivedChildren(stderr)).toEqual(children);
});

it('retry-all names all cancelled children behind an error of the parent, except one that was repaired', async () => {
  const { clock, workflows, run } = await open(
    {
      async a(flow) {
        await Promise.allSettled([1, 2, 3, 4].map((n) => flow.child('part', 'wait', { id: `c-${n}` })));
        throw new Error('some parts failed');
      },
    },
    { wait: (flow) => flow.signal('packed') },
  );
  for (const id of ['c-1', 'c-2', 'c-3']) await workflows.cancel('part', id);
  await clock.advanceBy(1_000);
  await workflows.signal('part', 'c-4', 'packed');
  await clock.advanceBy(1_000);
  await workflows.retry('part', 'c-3');
  await clock.advanceBy(1_000);

  expect((await run('retry-all order --dry-run')).stderr).toContain('Left out a:');
  expect(revivedChildren((await run('retry-all order --id a --dry-run')).stderr)).toEqual(['c-1', 'c-2']);
});

it('retry-all names a terminated child, one that was cancelled in its own retry, and refuses a deleted one', async () => {
  let isBroken = true;
  const child = (plan: string, id: string) => (flow: ExtendedFlow) => flow.child('part', plan, { id });
  const { clock, workflows, run } = await open(
    { a: child('wait', 'c-1'), b: child('wait', 'c-2'), c: child('pack', 'c-3'), d: child('pack', 'c-4') },
    {
      wait: (flow) => flow.signal('packed'),
      pack: (flow) => flow.step('pack', () => (isBroken ? poison('declined') : 1)).then(() => flow.signal('packed')),
    },
  );
  isBroken = false;
  for (const id of ['c-1', 'c-2']) await workflows.terminate('part', id);
  await workflows.retry('part', 'c-3');
  await clock.advanceBy(1_000);
  await workflows.handle('part', 'c-2').delete();
  await workflows.cancel('part', 'c-3');
  await clock.advanceBy(1_000);

  expect(leftOutAsCancelled((await run('retry-all order --dry-run')).stderr)).toHaveLength(3);
  let stderr = '';
  for (const id of ['a', 'b', 'c', 'd']) stderr += (await run(`retry-all order --id ${id} --dry-run`)).stderr;
  expect(revivedChildren(stderr)).toEqual(['c-1', 'c-3']);
  expect(stderr).toContain('"c-2" may have finished steps, but its history is gone');
});

it('retry-all warns of a fork after a long list of cancelled children', async () => {
  const idsOf = (flow: { id: string }) => [1, 2, 3, 4, 5].map((n) => `c-${n}-${flow.id}-${'x'.repeat(120)}`);
  const pack = (flow: ExtendedFlow) => Promise.allSettled(idsOf(flow).map((id) => flow.child('part', 'wait', { id })));
  const plans: Plans = { a: (flow) => pack(flow).then(() => Promise.reject(new Error('some parts failed'))) };
  const { clock, workflows, run } = await open(plans, { wait: (flow) => flow.signal('packed') });
  for (const id of idsOf({ id: 'a' })) await workflows.cancel('part', id);
  await clock.advanceBy(1_000);
  plans['copy'] = pack;
  await workflows.handle('order', 'a').fork({ id: 'copy' });
  await clock.advanceBy(1_000);

  const { stderr } = await run('retry-all order --id a --from 4 --dry-run');
  expect(revivedChildren(stderr)).toContain('c-1');
  expect(stderr).toContain('so the work may be done twice');
});

it('fork-all forks a failed run that was cancelled only if --id selects it', async () => {
  const { clock, workflows, run } = await open({
    a: waitThenUnlock,
    b: waitThenUnlock,
    declined: (flow) => refuse(flow, 'unlock'),
  });
  for (const id of ['a', 'b']) await workflows.cancel('order', id);
  await clock.advanceBy(100);
  const { stdout, stderr } = await run('fork-all order --status failed --from unlock --yes');

  expect(stdout.match(/\w+-fork/g)).toEqual(['declined-fork']);
  expect(leftOutAsCancelled(stderr)).toEqual(['a', 'b']);
  expect(await workflows.describe('order', 'a-fork')).toBeUndefined();

  expect(await run('fork-all order --status failed --from unlock --id a --yes')).toMatchObject({
    stdout: expect.stringContaining('Forked 1 workflow.'),
    stderr: expect.stringContaining('"a" was cancelled, and its fork revives it'),
  });
});

it('retry-all selects a run that was cancelled before its last retry', async () => {
  const { clock, workflows, run } = await open({ a: waitThenUnlock });
  await workflows.cancel('order', 'a');
  await clock.advanceBy(100);
  await workflows.retry('order', 'a');
  await workflows.signal('order', 'a', 'packed');
  await clock.advanceBy(100);

  expect((await run('retry-all order --yes --json')).json()).toEqual([{ completed: 1, skipped: [], hasMore: false }]);
});

it('a preview names each step that may have charged and that --from gives a new key', async () => {
  const charge = (flow: ExtendedFlow) => flow.step('charge', timeOut, twice);
  const remote = (input: string) => (flow: ExtendedFlow) => flow.step('charge', { topic: requests, input });
  const slow = (flow: ExtendedFlow) => flow.step('charge', timeOut, { redelivery: { backoff: fixedBackoff(60_000) } });
  const inDoubt: Plans = {
    exhausted: charge,
    'dead-letter': remote('time out'),
    'in-child': (flow) => flow.child('part', 'charge', { id: 'c' }),
    cancelled: slow,
    terminated: slow,
  };
  const safe: Plans = {
    refused: (flow) => refuse(flow, 'charge'),
    'refused-remotely': remote('refuse'),
    handled: (flow) => charge(flow).catch(() => flow.step('invoice', () => 1).then(() => refuse(flow, 'ship'))),
  };
  const { clock, workflows, run } = await open({ ...inDoubt, ...safe }, { charge });
  await workflows.cancel('order', 'cancelled');
  await workflows.terminate('order', 'terminated');
  await clock.advanceBy(60_000);
  const warned: string[] = [];
  for (const id of Object.keys({ ...inDoubt, ...safe })) {
    expect((await run(`retry order ${id} --dry-run --json`)).json()).toEqual([{ name: 'order', id }]);
    const { code, stderr, stdout } = await run(
      `retry order ${id} --from ${id === 'handled' ? 'ship' : 0} --dry-run --json`,
    );
    const { newKeys, ...rest } = JSON.parse(stdout) as { newKeys?: string };
    expect([code, rest, stderr.trim()]).toEqual([0, { name: 'order', id }, newKeys ?? '']);
    expect(await workflows.previewRetry('order', id)).toEqual([]);
    if (newKeys?.includes('new idempotency key: step "charge"')) warned.push(id);
  }
  expect(warned).toEqual(Object.keys(inDoubt));

  const warning = expect.stringMatching(/in-child: .*step "charge" of child "part" "c"/);
  for (const command of ['retry-all order', 'fork-all order --status failed']) {
    expect((await run(`${command} --from part --dry-run`)).stderr).toMatch(/Left out in-child: .*new idempotency key/);
    expect((await run(`${command} --from part --id in-child --dry-run`)).stderr).toEqual(warning);
  }
  expect(await run('retry order exhausted --from charge', { tty: true })).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('new idempotency key'),
  });
});

it('show lists a waiting start, and a termination names it', async () => {
  const sync = defineWorkflow({
    name: 'sync',
    version: 1,
    input: z.string(),
    idReuse: 'after-end',
    run: (flow) => flow.step('lock', () => 1, { compensate: () => poison('down') }).then(() => flow.signal('done')),
  });
  const { clock, workflows, run } = await open({}, {}, [sync]);
  await workflows.start(sync, { id: 'a', input: 'first' });
  await clock.advanceBy(100);
  expect((await run('cancel sync a --terminate --dry-run')).stderr).toBe('');
  await workflows.start(sync, { id: 'a', input: 'second', ifRunning: 'replace' });
  await clock.advanceBy(100);

  expect((await run('show sync a')).stdout).toContain('waiting start of "a": "second"');
  expect((await run('show sync a --json')).json()).toMatchObject([{ waitingStarts: [{ input: 'second' }] }]);
  for (const flag of ['--dry-run', '--yes']) {
    const result = await run(`cancel sync a --terminate --json ${flag}`);
    expect([result.stderr, result.json()]).toMatchObject([
      expect.stringMatching(/drops an accepted start.*"second"/),
      [{ droppedStarts: [{ input: 'second' }] }],
    ]);
  }
});
