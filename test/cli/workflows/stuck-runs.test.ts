// `resume-all`, `mark-done`, and what the commands say about a run that was cancelled or has a remote step.
import { minutes, retry, seconds } from 'pulsework';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { running, startFleet } from '../../stories/support/story.js';
import { runAndConfirm } from '../../support/fixtures/run-and-confirm.js';
import { runCli, type CliSetup } from '../../support/fixtures/run-cli.js';
import { startDevBroker, type DevBroker } from '../../support/servers/dev-broker.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { stuckRefunds } from '../../support/workflow/stuck-refunds.js';
import { supervisedFleet } from '../../support/workflow/supervised-fleet.js';

let dev: DevBroker;

beforeAll(async () => {
  dev = await startDevBroker();
});
afterAll(() => dev.close());

/** No handler answers the remote requests. The refunds work again when this returns. */
async function withOrders(...ids: readonly string[]) {
  const { ledger, order } = stuckRefunds();
  const workflowStore = memoryWorkflowStore();
  const fleet = await startFleet(running(order), { workers: 1, workflowStore });
  const settle = () => fleet.advanceBy(minutes(2));
  for (const id of ids) await fleet.workflows.start(order, { id, input: null });
  await settle();
  ledger.down.delete('refund');
  // The workers' clock is virtual, so a command must take its time from the store.
  const now = async () => fleet.clock.now();
  const store = storeWith(workflowStore, { name: 'shared', close: async () => undefined, now });
  const setup = { env: { PULSAR_URL: dev.serviceUrl }, config: { workflows: { store, definitions: [order] } } };
  const argsOf = (line: string) => ['workflows', ...line.split(' ')];
  const run = (line: string, extra?: CliSetup) => runCli(argsOf(line), { ...setup, ...extra });
  const confirmAfter = (line: string, change: () => Promise<unknown>) => runAndConfirm(argsOf(line), setup, change);
  return { fleet, ledger, order, store, run, confirmAfter, settle };
}

describe('`resume-all`', () => {
  it('continues the stuck runs, and its repeat restarts none', async () => {
    const { ledger, run, settle } = await withOrders('plain', 'held', 'waiting');
    ledger.down.clear();

    expect((await run('resume-all order --yes')).stdout).toContain('Resumed 2 workflows.');
    const beforeWorkers = await run('resume-all order --yes');
    await settle();
    const afterWorkers = await run('resume-all order --yes');
    await settle();

    for (const repeat of [beforeWorkers, afterWorkers]) {
      expect(repeat).toMatchObject({ code: 0, stdout: '', stderr: expect.stringContaining('No workflows to resume.') });
    }
    expect(ledger.of('plain')).toEqual(['reserve', 'charge', 'refund', 'release']);
    expect(ledger.of('held')).toEqual(['reserve', 'ship']);
  });

  it.each(['', ' --id plain', ' --include-crashing'])('%s neither counts nor resumes a paused run', async (flag) => {
    const { fleet, ledger, run, settle } = await withOrders('plain');
    await fleet.workflows.pause('order', 'plain');

    const result = await run(`resume-all order --yes --json${flag}`);
    await settle();

    expect(result).toMatchObject({ code: 0, stderr: expect.stringContaining('Left out plain: it is paused.') });
    expect(result.json()).toEqual([
      { completed: 0, skipped: [], hasMore: false, leftOut: [{ name: 'order', id: 'plain', reason: 'paused' }] },
    ]);
    expect(ledger.of('plain')).toEqual(['reserve', 'charge']);
  });

  it('skips the runs that are paused or end while its question is open', async () => {
    const { fleet, ledger, confirmAfter, settle } = await withOrders('plain-1', 'plain-2');

    const { code, stderr } = await confirmAfter('resume-all order', async () => {
      await fleet.workflows.pause('order', 'plain-1');
      await fleet.workflows.resume('order', 'plain-2');
      await settle();
    });
    await settle();

    expect(code).toBe(1);
    expect(stderr).toMatch(/Skipped: .*"plain-1" is not resumed, because it is paused/);
    expect(stderr).toMatch(/Skipped: .*"plain-2" has already ended/);
    expect(ledger.of('plain-1')).toEqual(['reserve', 'charge']);
    expect(ledger.of('plain-2')).toEqual(['reserve', 'charge', 'refund', 'release']);
  });

  it.each([
    ['resume-all order --dry-run', 0],
    ['resume-all order', 2],
    ['resume-all order --yes --status failed', 2],
  ])('`%s` changes nothing, and exits with %i', async (line, code) => {
    const { ledger, run, settle } = await withOrders('plain');

    expect(await run(line)).toMatchObject({ code });

    await settle();
    expect(ledger.of('plain')).toEqual(['reserve', 'charge']);
  });

  it('tries a run that crashes its workers only on request, and again after an earlier resume', async () => {
    const { api, contracts, store, superviseUntilBlocked } = await supervisedFleet(({ loop }) => [
      define('approval', async (flow) => {
        await flow.sleep('remind', seconds(1));
        await loop();
      }),
    ]);
    await api.start('approval', { id: 'a', input: null });
    await superviseUntilBlocked();
    const setup = { env: { PULSAR_URL: dev.serviceUrl }, config: { workflows: { store, definitions: contracts } } };
    const resumeAll = (...flags: string[]) => runCli(['workflows', 'resume-all', 'approval', '--yes', ...flags], setup);

    expect(await resumeAll('--status', 'blocked')).toMatchObject({
      code: 0,
      stdout: '',
      stderr: expect.stringContaining('Left out a: it crashes its workers.'),
    });
    expect((await resumeAll('--include-crashing')).stdout).toContain('Resumed 1 workflow.');
    expect((await resumeAll('--id', 'a')).stdout).toContain('Resumed 1 workflow.');
  });

  it('skips a run that begins to crash its workers while its question is open', async () => {
    let isDown = true;
    const { api, contracts, store, supervise, superviseUntilBlocked } = await supervisedFleet(({ loop }) => [
      define('approval', async (flow) => {
        const ask = () => (isDown ? retry() : 'asked');
        await flow.step('ask', ask, { redelivery: { maxDeliveries: 1 }, onExhausted: 'hold' });
        await flow.sleep('remind', seconds(1));
        await loop();
      }),
    ]);
    const handle = await api.start('approval', { id: 'a', input: null });
    await supervise(seconds(2));
    const setup = { env: { PULSAR_URL: dev.serviceUrl }, config: { workflows: { store, definitions: contracts } } };

    const { code, stderr } = await runAndConfirm(['workflows', 'resume-all', 'approval'], setup, async () => {
      isDown = false;
      await handle.resume();
      await superviseUntilBlocked();
    });

    expect(code).toBe(1);
    expect(stderr).toMatch(/Skipped: .*"a" is now blocked; review it/);
  });
});

it('`cancel-all` counts the stored cancellation of a blocked run, and says that it waits', async () => {
  const { api, contracts, store, superviseUntilBlocked } = await supervisedFleet(({ loop }) => [
    define('approval', async (flow) => {
      await flow.sleep('remind', seconds(1));
      await loop();
    }),
  ]);
  await api.start('approval', { id: 'a', input: null });
  await superviseUntilBlocked();
  const setup = { env: { PULSAR_URL: dev.serviceUrl }, config: { workflows: { store, definitions: contracts } } };
  const cancelAll = () => runCli(['workflows', 'cancel-all', 'approval', '--yes'], setup);

  expect(await cancelAll()).toMatchObject({
    code: 1,
    stdout: expect.stringContaining('Requested the cancellation of 1 workflow.'),
    stderr: expect.stringContaining('Waiting: workflow "approval" "a" is blocked'),
  });
  expect((await cancelAll()).stderr).toContain('Left out a: an earlier request is still waiting.');
});

it('a repeated `start` advises only to read the run', async () => {
  const { run } = await withOrders('plain');

  expect((await run('start order plain null')).stderr).toMatch(
    /so nothing was started; read it with "pulsework workflows show order plain"\n$/,
  );
});

describe('`mark-done`', () => {
  it('has a dry run, needs a confirmation, and refuses a repeat', async () => {
    const { ledger, run, settle } = await withOrders('plain');

    expect(await run('mark-done order plain charge --dry-run')).toMatchObject({
      code: 0,
      stdout: 'Would mark the compensation of "charge" in workflow "order" "plain" as done.\n',
      stderr: expect.not.stringContaining('can still run'),
    });
    expect(await run('mark-done order plain charge')).toMatchObject({ code: 2 });
    expect((await run('mark-done order plain 1 --yes --json')).json()).toEqual([
      { name: 'order', id: 'plain', step: 'charge', dryRun: false, action: 'compensation marked as done' },
    ]);
    await settle();

    expect(await run('mark-done order plain charge --yes')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('already has the compensation of "charge" marked as done'),
    });
    expect(ledger.of('plain')).toEqual(['reserve', 'charge', 'release']);
    expect((await run('show order plain')).stdout).toMatch(/compensation of "charge" +done by hand/);
  });

  it('refuses a held step, also in a dry run', async () => {
    const { run } = await withOrders('held');

    expect(await run('mark-done order held ship --dry-run')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('is held at "ship"'),
    });
  });

  it('warns that the unanswered request of a remote compensation can still run', async () => {
    const { run } = await withOrders('remote');

    expect((await run('mark-done order remote charge --dry-run')).stderr).toContain('its handler can still run it');
  });

  it('refuses a run that was retried while its question was open', async () => {
    const { fleet, ledger, confirmAfter, settle } = await withOrders('plain');

    const result = await confirmAfter('mark-done order plain charge', async () => {
      await fleet.workflows.resume('order', 'plain').then(settle);
      ledger.down.add('refund');
      await fleet.workflows.retry('order', 'plain').then(settle);
    });

    expect(result).toMatchObject({ code: 1, stderr: expect.stringContaining('has been retried or replaced') });
    expect(await fleet.workflows.describe('order', 'plain')).toMatchObject({ status: 'stuck' });
  });
});

describe('the warnings of `cancel`', () => {
  const SECOND = /^Already cancelled or timed out: "loan"\. The cleanup continues.* pass --force/m;
  const FORCED = /^warning: already cancelled or timed out: "loan"\. A forced cancellation can abort the cleanup/m;

  it('begin with the second cancellation, whether or not a worker has read the first', async () => {
    const { run, settle } = await withOrders('loan', 'waiting');

    expect(await run('cancel order loan --yes')).toMatchObject({ code: 0, stderr: expect.not.stringMatching(SECOND) });
    expect((await run('cancel order loan --dry-run')).stderr).toMatch(SECOND);
    await settle();

    for (const line of ['cancel order loan', 'cancel-all order']) {
      const { stderr } = await run(line, { tty: true, stdin: 'n\n' });
      expect(stderr.split(/^Cancel /m)[0]).toMatch(SECOND);
      const forced = await run(`${line} --force`, { tty: true, stdin: 'n\n' });
      expect(forced.stderr.split(/^Cancel /m)[0]).toMatch(FORCED);
    }
    expect((await run('cancel order loan --dry-run --json')).json()).toEqual([
      { name: 'order', id: 'loan', status: 'running', action: 'cancel', dryRun: true },
    ]);
  });

  it('announce the refusal after a timeout, which does not keep `cancel-all` from the other runs', async () => {
    const { fleet, order, run, settle } = await withOrders('waiting');
    await fleet.workflows.start(order, { id: 'loan', input: null, timeoutMs: minutes(1) });
    await settle();
    const refusal = '"loan" was not cancelled, because it has timed out';

    expect((await run('cancel order loan --dry-run')).stderr).toContain('A run that has timed out rejects');
    expect(await run('cancel order loan --yes')).toMatchObject({ code: 1, stderr: expect.stringContaining(refusal) });
    expect(await run('cancel-all order --yes')).toMatchObject({
      code: 1,
      stdout: expect.stringContaining('1 workflow.'),
      stderr: expect.stringContaining(refusal),
    });
    expect(await run('cancel-all order --id loan --force --yes')).toMatchObject({ code: 0 });
  });

  it.each([
    { id: 'asking', step: 'step "credit"' },
    { id: 'remote', step: 'compensation of "charge"' },
    { id: 'waiting', step: undefined },
  ])('name the remote work that can outlive the termination of the $id order', async ({ id, step }) => {
    const { run } = await withOrders(id);

    const { code, stderr } = await run(`cancel order ${id} --terminate --yes`);

    expect(code).toBe(0);
    expect(/can still run after the termination, and nothing undoes it: (.*)\. Check/.exec(stderr)?.[1]).toBe(step);
  });

  it('do not prevent the termination of a run whose history cannot be read', async () => {
    const { order, store, run } = await withOrders('asking');
    const failing = storeWith(store, { read: () => Promise.reject(new Error('statement timeout')) });
    const config = { workflows: { store: failing, definitions: [order] } };

    // After a failed read, the termination itself would wait ten seconds for the workers, which use another broker.
    const result = await run('cancel order asking --terminate --dry-run', { config });

    expect(result).toMatchObject({ code: 0, stderr: expect.stringContaining('could not be checked for remote steps') });
    expect(result.stdout).toContain('Would terminate');
  });
});

it('`show` prints a stored cancellation and a pause until they no longer apply', async () => {
  const { fleet, ledger, run, settle } = await withOrders('plain', 'waiting');
  const requestsOf = async (id: string) => (await run(`show order ${id}`)).stdout.match(/^stored request.*/gm);
  expect(await requestsOf('plain')).toBeNull();

  for (const id of ['plain', 'waiting']) {
    await fleet.workflows.pause('order', id);
    await fleet.workflows.cancel('order', id);
    await settle();
    expect(await requestsOf(id)).toEqual(['stored request: cancel', 'stored request: pause']);
    await fleet.workflows.unpause('order', id);
  }
  await fleet.workflows.resume('order', 'plain');
  await settle();

  expect(ledger.of('plain')).toContain('release');
  expect(await requestsOf('plain')).toEqual(['stored request: cancel']);
  expect(await requestsOf('waiting')).toBeNull();
});
