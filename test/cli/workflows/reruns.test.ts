// `workflows retry` on a terminal, `workflows fork-all` and `workflows cancel --terminate --children`.
import { poison } from 'pulsework';
import { wire } from 'pulsework/wire';
import { expect, test, type TestContext } from 'vitest';
import { runCli, type CliSetup } from '../../support/fixtures/run-cli.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';
import { openShop } from '../../support/workflow/dashboard-shop.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { createRepairShop } from '../../support/workflow/repair-shop.js';
import { storeWith } from '../../support/workflow/store-with.js';

const waiting = define('waiting', (flow) => flow.child('approval', 'never', { id: 'c' }));

const packed = define('packed', async (flow) => {
  await flow.step('charge', () => 1, { compensate: () => 0 });
  const parcel = await flow.step('pack', () => `packed in run ${flow.run}`);
  return flow.step('ship', () => (flow.run === 1 ? poison('closed') : parcel));
});

async function open(context: TestContext) {
  const broker = await startDevBroker();
  context.onTestFinished(() => broker.close());
  const { world, definitions: repaired } = createRepairShop();
  const definitions = [...repaired, waiting, packed];
  const shop = await openShop(context, { transport: wire({ serviceUrl: broker.serviceUrl }), definitions });
  const store = storeWith(shop.store, { name: 'shared', close: async () => undefined });
  const setup = { env: { PULSAR_URL: broker.serviceUrl }, config: { workflows: { store, definitions } } };
  const run = (line: string, more?: CliSetup) => runCli(['workflows', ...line.split(' ')], { ...setup, ...more });
  return { ...shop, world, setup, run };
}

test('a refusal stops a retry and its dry run, and --from repeats the work', async (context) => {
  const { workflows, reaches, world, run } = await open(context);
  const handle = await workflows.start('video', { id: 'a', input: 'render' });
  await reaches('video', 'a', 'failed');
  world.isFixed = true;
  const stderr = expect.stringMatching(/step "delete server" has finished.*\(--from\), or to an earlier step/);
  for (const command of ['retry video a', 'retry video a --fork b', 'retry-all video']) {
    for (const flags of ['--dry-run', '--yes', '--yes --keep-finished']) {
      expect(await run(`${command} ${flags}`)).toMatchObject({ code: 1, stderr });
    }
  }
  expect((await run('retry video a --from 0 --keep-finished')).code).toBe(2);
  expect((await run('retry video a --from 0 --dry-run')).stdout).toContain('may run again (3)');

  expect((await run('retry-all video --from 0 --yes')).code).toBe(0);

  expect([await handle.result(), world.servers.size]).toEqual(['rendered', 0]);
});

test('--keep-finished keeps the work after a refunded step, singly and in bulk', async (context) => {
  const { workflows, reaches, run } = await open(context);
  for (const id of ['a', 'b']) {
    await workflows.start('packed', { id, input: null });
    await reaches('packed', id, 'failed');
  }
  expect(await run('retry packed a')).toMatchObject({ code: 1, stderr: expect.stringContaining('--keep-finished') });

  for (const line of ['retry packed a --dry-run', 'retry packed a --wait', 'retry-all packed --yes']) {
    expect(await run(`${line} --keep-finished`)).toMatchObject({ code: 0 });
  }

  for (const id of ['a', 'b']) expect(await workflows.handle('packed', id).result()).toBe('packed in run 1');
});

test('a script, or --yes, retries with a warning and no question', async (context) => {
  const { workflows, reaches, run } = await open(context);
  await workflows.start('video', { id: 'a', input: 'render' });
  await reaches('video', 'a', 'failed');
  await workflows.fork('video', 'a', { id: 'b', from: 'render' });
  const warned = { code: 0, stderr: expect.stringContaining('Its fork "b"') };
  expect(await run('retry video a --from render')).toMatchObject(warned);
  await reaches('video', 'a', 'failed');
  expect(await run('retry video a --from render --yes', { tty: true })).toMatchObject(warned);
});

test('fork-all repairs each completed workflow once, with its own signals', async (context) => {
  const { workflows, reaches, world, run } = await open(context);
  await workflows.start('settle', { id: 'free', input: 0 });
  for (const [units, id] of ['a', 'b', 'c'].entries()) {
    await (await workflows.start('settle', { id, input: 1 })).signal('unplugged', units);
    await reaches('settle', id, 'completed');
  }
  Object.assign(world, { isFixed: true, captures: [] });
  expect(await run('fork-all settle --from typo --yes')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('no matching workflow has a step "typo"'),
  });
  expect((await run('fork-all settle --from fee')).code).toBe(2);
  expect((await run('fork-all settle --from fee --without-signals --dry-run')).stderr).toMatch(
    /and 2 more: .*wait again for signal "unplugged".*Left out 1 workflow: the step.*Selected 3/s,
  );
  await run('retry settle a --from fee --fork trial --with-signals --wait');

  expect(await run('fork-all settle --from fee --yes')).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('Forked 2 workflows.'),
  });
  for (const id of ['b-fork', 'c-fork']) await reaches('settle', id, 'completed');
  expect((await run('fork-all settle --from fee --yes --json')).json()).toEqual([
    { completed: 0, skipped: [], hasMore: false, leftOut: { alreadyForked: 3, isFork: 3, lacksStep: 1 } },
  ]);
  expect([world.holds, world.captures.toSorted()]).toEqual([3, ['b-fork 31', 'c-fork 32', 'trial 30']]);

  await workflows.start('settle', { id: 'a-again', input: 0 });
  expect(await run('fork-all settle --from fee --suffix -again --yes')).toMatchObject({
    code: 1,
    stdout: expect.stringContaining('Forked 2 workflows.'),
    stderr: expect.stringMatching(/Skipped: .*"a-again" already exists/),
  });
});

test('--children names the children, and also ends those of a terminated workflow', async (context) => {
  const { workflows, reaches, run } = await open(context);
  await workflows.start(waiting, { id: 'a', input: null });
  await reaches('approval', 'c', 'running');
  expect((await run('cancel waiting a --children --yes')).code).toBe(2);
  expect((await run('cancel waiting a --terminate --children --dry-run --json')).json()).toMatchObject([
    { children: [{ name: 'approval', id: 'c' }], unreached: [] },
  ]);
  await workflows.terminate(waiting, 'a');
  await reaches('waiting', 'a', 'terminated');
  expect((await run('cancel waiting a --terminate --yes')).stderr).toContain('has already ended');

  expect(await run('cancel waiting a --terminate --children --yes')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('also terminates "approval" "c"'),
  });
  expect((await workflows.describe('approval', 'c'))?.status).toBe('terminated');
});
