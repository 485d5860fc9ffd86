// `workflows retry` on a terminal, `workflows fork-all` and `workflows cancel --terminate --children`.
import { PassThrough } from 'node:stream';
import { wire } from 'pulsework/wire';
import { expect, test, type TestContext } from 'vitest';
import { runCli, startCli, type CliSetup } from '../support/fixtures/run-cli.js';
import { startDevBroker } from '../support/servers/dev-broker.js';
import { openShop } from '../support/workflow/dashboard-shop.js';
import { define } from '../support/workflow/fleet-tools.js';
import { createRepairShop } from '../support/workflow/repair-shop.js';
import { storeWith } from '../support/workflow/store-with.js';

const waiting = define('waiting', (flow) => flow.child('approval', 'never', { id: 'c' }));

async function open(context: TestContext) {
  const broker = await startDevBroker();
  context.onTestFinished(() => broker.close());
  const { world, definitions: repaired } = createRepairShop();
  const definitions = [...repaired, waiting];
  const shop = await openShop(context, { transport: wire({ serviceUrl: broker.serviceUrl }), definitions });
  const store = storeWith(shop.store, { name: 'shared', close: async () => undefined });
  const setup = { env: { PULSAR_URL: broker.serviceUrl }, config: { workflows: { store, definitions } } };
  const run = (line: string, more?: CliSetup) => runCli(['workflows', ...line.split(' ')], { ...setup, ...more });
  return { ...shop, world, setup, run };
}

test('on a terminal, a retry shows the harm and starts from the step that the operator chooses', async (context) => {
  const { workflows, reaches, world, setup, run } = await open(context);
  const handle = await workflows.start('video', { id: 'a', input: 'render' });
  await reaches('video', 'a', 'failed');
  world.isFixed = true;
  for (const line of ['retry video a', 'retry video a --from render']) {
    expect(await run(line, { tty: true, stdin: '\n' })).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/has undone.*2\) Retry from step "create server".*nothing was changed/s),
    });
  }

  const stdin = new PassThrough();
  const { output, done } = startCli(['workflows', 'retry', 'video', 'a'], { ...setup, tty: true, stdin });
  stdin.write('2\n');
  await expect.poll(() => output.stderr).toMatch(/may run again \(2\).*Retry from step "create server"\?/s);
  stdin.write('y\n');

  expect((await done).code).toBe(0);
  expect([await handle.result(), world.servers.size]).toEqual(['rendered', 0]);
});

test('a script, or --yes, retries with a warning and no question', async (context) => {
  const { workflows, reaches, run } = await open(context);
  await workflows.start('video', { id: 'a', input: 'render' });
  await reaches('video', 'a', 'failed');
  await workflows.fork('video', 'a', { id: 'b' });
  const warned = { code: 0, stderr: expect.stringContaining('Its fork "b"') };
  expect(await run('retry video a')).toMatchObject(warned);
  await reaches('video', 'a', 'failed');
  expect(await run('retry video a --yes', { tty: true })).toMatchObject(warned);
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
