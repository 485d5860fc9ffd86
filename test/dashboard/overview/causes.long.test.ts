// The commands and routes that lead from a problem to its workflow and its message.
import { defineHandler, days, success, topic, type Plugin } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { wire } from 'pulsework/wire';
import { expect, it } from 'vitest';
import type { WorkflowList, WorkflowView } from '../../../src/tools/dashboard/routes/workflow-views.js';
import type { FindResult } from '../../../src/tools/operations/messages/types.js';
import type { Overview } from '../../../src/tools/operations/monitor/types.js';
import { WorkflowOperations } from '../../../src/tools/operations/workflows/workflow-operations.js';
import { callApi } from '../../support/dashboard-api.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { WAIT, chargingService, priced, sessions, startWithDashboard } from '../charging-service.js';
import { charge, recordedLog, startCommand } from '../server-kit.js';
import { switchableBroker } from '../switchable-broker.js';

async function startBroker() {
  const broker = await switchableBroker();
  await broker.start();
  return { env: { PULSAR_URL: broker.serviceUrl }, transport: wire({ serviceUrl: broker.serviceUrl }) };
}

it('`status`, `workflows show` and `find` explain a stuck workflow, and `status --strict` still passes', async () => {
  const { env, transport } = await startBroker();
  const { config } = chargingService();
  const { board, open, workflows } = await startWithDashboard(config, transport);
  const run = (line: string) => runCli(line.split(' '), { env, config });
  await open('closed', 'stuck');
  await workflows.signal('settle', 's-closed', 'unplugged', { bay: 4 });
  await workflows.start('settle', { id: 'by-hand', input: 'fine' });

  await expect
    .poll(() => run('status --strict'), WAIT)
    .toMatchObject({
      code: 0,
      stdout: expect.stringMatching(
        /BACKLOG +TREND[^]*settle: 1 stuck workflow\..*\[redacted].*\n +pulsework workflows list settle --status stuck/,
      ),
    });
  const [{ problems }] = (await run('status --json')).json() as [{ problems: Overview['attention'] }];
  // The dashboard has buttons for the answers, so it leaves out their commands.
  const questions = problems.map((each) => ({ ...each, cause: each.cause.split(' Try again: run "pulsework ')[0] }));
  expect(questions).not.toEqual(problems);
  await expect.poll(async () => (await callApi<Overview>(board, 'overview')).body.attention, WAIT).toEqual(questions);
  const store = storeWith(config.workflows.store, { openReadOnly: () => Promise.reject(new Error('no database')) });
  expect(
    await runCli(['status', '--strict'], { env, config: { ...config, workflows: { ...config.workflows, store } } }),
  ).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('Cannot read the workflow store: no database'),
  });

  const values = /result of step "hold": {"cents":120}\nunread signal "unplugged": {"bay":4}\n$/;
  expect((await run('workflows show settle s-closed')).stdout).toMatch(values);
  expect(await run('find s-closed')).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/Topic +\S+priced[^]*Workflow +settle s-closed: stuck/),
  });
  expect(await run('find by-hand')).toMatchObject({ code: 0, stdout: 'Workflow   settle by-hand: running\n' });
  expect(await run('find nothing')).toMatchObject({ code: 1, stdout: '' });

  await workflows.handle('settle', 's-closed').cancel();
  await expect.poll(() => workflows.describe('settle', 's-closed'), WAIT).toMatchObject({ status: 'cancelled' });
  expect((await run('workflows show settle s-closed')).stdout).toMatch(values);
});

it('the filter for failing steps omits deferred and recovered steps, pages, and also limits a bulk action', async () => {
  const { config } = chargingService();
  const { board, open, runtime, workflows } = await startWithDashboard(config);
  await open('declined', 'attempt 3 failed');
  await open('deferred', 'attempt 1 deferred');
  await open('flaky');
  for (let n = 0; n < 100; n++) await workflows.start('settle', { id: `later-${n}`, input: 'fine' });
  const detail = 'step "authorize" failed 3 times: the bank declined card';

  expect((await callApi<WorkflowList>(board, 'workflows?failing=true')).body.rows).toMatchObject([
    { id: 's-declined', detail: `${detail} [redacted]` },
  ]);
  expect((await callApi(board, 'workflows/selection?action=cancel&failing=true')).body).toMatchObject({
    workflows: [{ id: 's-declined' }],
  });
  expect((await runCli(['workflows', 'list', '--oldest'], { config })).stdout).toContain(detail);

  const operations = new WorkflowOperations(runtime);
  const search = { hasFailingStep: true, limit: 5 };
  const first = await operations.search(search, 100);
  expect([first, await operations.search({ ...search, after: first.stoppedAt }, 100)]).toMatchObject([
    { records: [], hasMore: true },
    { records: [{ id: 's-declined' }], hasMore: false },
  ]);
});

it.each([undefined, 'after-end'] as const)(
  'a run with idReuse %s names the message that started it',
  async (idReuse) => {
    const { board, open } = await startWithDashboard(chargingService(idReuse).config);
    for (const source of [sessions, priced]) {
      await open(source.name, undefined, source);
      const { startMessage } = (await callApi<WorkflowView>(board, `workflows/show?name=settle&id=s-${source.name}`))
        .body;

      const { messages } = (await callApi<FindResult>(board, `messages?term=${encodeURIComponent(startMessage!.id)}`))
        .body;
      expect(messages).toMatchObject([
        { topic: 'persistent://public/default/priced', payload: expect.stringContaining(source.name) },
      ]);
    }
  },
);

it.each([
  ['pricing', /^\S+\/pricing\/0\/replay\/fix$/],
  ['pulsework-workflow-settle:priced', /^\S+\/pricing\/0$/],
])('a run that a replay to %s has started leads to its own message', async (handler, messageId) => {
  const { board, open, workflows } = await startWithDashboard(chargingService('after-end').config);
  await open('fine');
  await workflows.signal('settle', 's-fine', 'unplugged', null);
  await workflows.handle('settle', 's-fine').result();
  await callApi(board, 'replay', { handler, sinceMs: 1, again: true, replayId: 'fix' });
  await expect.poll(() => workflows.describe('settle', 's-fine'), WAIT).toMatchObject({ run: 2 });

  const { messages } = (await callApi<FindResult>(board, 'messages?term=s-fine')).body;

  expect(messages[0]?.properties['pulsework-message-id']).toMatch(messageId);
});

it.each([0, days(3)])('Messages opens with the newest messages without a scan, %i ms after the last', async (ageMs) => {
  const clock = new FakeClock();
  await clock.advanceBy(days(1));
  const { board, runtime } = await startWithDashboard(
    { handlers: [charge], clock, logger: recordedLog().logger },
    embedded({ clock }),
  );
  for (let n = 0; n < 2_000; n++) {
    await runtime.publisher(topic('orders')).publish(n);
    if (n % 7 === 0) await clock.advanceBy(10);
  }
  await clock.advanceBy(ageMs);

  const { messages, scanned, notes } = (await callApi<FindResult>(board, 'messages')).body;

  expect(messages.map(({ payload }) => Number(payload))).toEqual(Array.from({ length: 20 }, (_, n) => 1_999 - n));
  expect(scanned).toBeLessThan(30);
  expect(notes.join()).not.toContain('Only the newest');
});

/** It has its key only while it is started. */
function cipher(stored: string[]): Plugin {
  let key = 0;
  return {
    name: 'cipher',
    onStart: () => void (key = 0x5a),
    onClose: () => void (key = 0),
    onCreate: () => ({ tenant: 'acme' }),
    async aroundPublish({ topic: name, message }, next) {
      if (message.key === 'locked') throw new Error('the vault is locked');
      await new Promise((resolve) => setImmediate(resolve));
      await next({ topic: name, message: { ...message, payload: message.payload!.map((byte) => byte ^ key) } });
    },
    onReceive({ message: { payload } }) {
      stored.push(Buffer.from(payload!).toString());
      return payload!.map((byte) => byte ^ key);
    },
  };
}

it.each(['a worker', '`pulsework dashboard`'])('the publish form of %s goes through the plugins', async (host) => {
  const { env, transport } = await startBroker();
  const stored: string[] = [];
  const received: unknown[] = [];
  const handler = defineHandler({
    ...{ name: 'charge', source: 'orders', subscription: 'billing' },
    handle: ({ payload, properties }) => (received.push([payload, properties['tenant']]), success()),
  });
  const config = () => ({
    handlers: [handler],
    plugins: [cipher(stored)],
    topics: (name: string) => `eu-${name}`,
    logger: recordedLog().logger,
  });
  const worker = await startWithDashboard(config(), transport);
  const board =
    host === 'a worker' ? worker.board : await startCommand(['dashboard', '--port', '0'], { env, config: config() });
  const publish = (key: string) =>
    callApi(board, 'messages/publish', { topic: 'persistent://public/default/eu-orders', key, payload: '"card 4111"' });

  expect(await Promise.all(['locked', 'a', 'b'].map(publish))).toEqual([
    { status: 400, body: { error: 'Nothing was published: the vault is locked' } },
    { status: 200, body: { count: 1 } },
    { status: 200, body: { count: 1 } },
  ]);
  await expect
    .poll(() => received, WAIT)
    .toEqual([
      ['card 4111', 'acme'],
      ['card 4111', 'acme'],
    ]);
  expect(stored.join()).not.toContain('4111');
  expect((await runCli(['publish', 'orders', '-d', '1', '--dry-run'], { env, config: config() })).stderr).toContain(
    'does not run the plugin "cipher"',
  );
});
