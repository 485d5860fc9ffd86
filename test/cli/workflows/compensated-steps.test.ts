// What `retry` and `retry-all` say about compensated steps.
import { poison, seconds } from 'pulsework';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { running, startFleet } from '../../stories/support/story.js';
import { runCli, type CliSetup } from '../../support/fixtures/run-cli.js';
import { startDevBroker, type DevBroker } from '../../support/servers/dev-broker.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { PayingShop } from '../../support/workflow/paying-shop.js';
import { storeWith } from '../../support/workflow/store-with.js';

const REPEATS = 'Compensated work runs again, with new idempotency keys:';
const KEEPS =
  'A scope has compensated step "charge", which the new run does not repeat. If a fix lets that scope succeed, set "from" to "charge".';

let dev: DevBroker;

beforeAll(async () => {
  dev = await startDevBroker();
});
afterAll(() => dev.close());

/** Each type has the failed workflows "a" and "b". */
async function failedOrders(names = ['order', 'plain', 'parent', 'free']) {
  const shop = new PayingShop();
  const definitions = [
    define('order', async (flow) => {
      const fulfil = () => shop.pay(flow, 'charge').then(() => Promise.reject(flow.failure('unknown country')));
      await flow.scope('fulfil', fulfil).catch(() => shop.pay(flow, 'reserve'));
      await flow.step('ship', () => poison('closed'));
    }),
    define('plain', async (flow) => {
      await shop.pay(flow, 'charge');
      throw flow.failure('no stock');
    }),
    define('parent', (flow) => flow.child('plain', null)),
    define('basket', (flow) => flow.child('order', null, { id: `of-${flow.id}` })),
    define('free', (flow) => Promise.reject(flow.failure('no stock'))),
  ];
  const workflowStore = memoryWorkflowStore();
  const fleet = await startFleet(running(...definitions), { workers: 1, workflowStore });
  for (const name of names) {
    for (const id of ['a', 'b']) await fleet.workflows.start(name, { id, input: null });
  }
  await fleet.advanceBy(seconds(1));
  const store = storeWith(workflowStore, { name: 'shared', close: async () => undefined });
  const setup = { env: { PULSAR_URL: dev.serviceUrl }, config: { workflows: { store, definitions } } };
  const run = (line: string, more?: CliSetup) => runCli(['workflows', ...line.split(' ')], { ...setup, ...more });
  const retriesOf = async (name: string) => (await fleet.workflows.describe(name, 'a'))?.retries;
  return { run, retriesOf };
}

it.each([
  ['plain', 'step "charge"'],
  ['parent', 'step "charge" of child "plain"'],
])('a retry of %s names %s and asks on a terminal', async (name, step) => {
  const { run, retriesOf } = await failedOrders();

  const { code, stderr } = await run(`retry ${name} a`, { tty: true, stdin: 'n\n' });

  expect(stderr).toContain(`This restarts a workflow that has ended. ${REPEATS} ${step}.\nRetry anyway?`);
  expect([code, await retriesOf(name)]).toEqual([1, undefined]);
});

it.each([
  ['without a terminal', 'plain', '', {}],
  ['with --yes', 'plain', ' --yes', { tty: true }],
  ['if nothing was compensated', 'free', '', { tty: true }],
])('a retry does not ask %s', async (_case, name, flags, setup) => {
  const { run, retriesOf } = await failedOrders();

  const { code, stderr } = await run(`retry ${name} a${flags}`, setup);

  expect([code, await retriesOf(name)]).toEqual([0, 1]);
  expect(stderr.includes(REPEATS)).toBe(name === 'plain');
});

it('the question names the step that a scope has compensated', async () => {
  const { run } = await failedOrders();

  const { stderr } = await run('retry order a', { tty: true, stdin: 'n\n' });

  expect(stderr).toContain(`${REPEATS} step "reserve".\n${KEEPS}\nRetry anyway?`);
});

it('a dry run names the repeated and the kept steps', async () => {
  const { run } = await failedOrders();

  const { stdout, stderr } = await run('retry order a --dry-run');

  expect([stdout, stderr]).toEqual([`${KEEPS}\n`, expect.stringContaining(`${REPEATS} step "reserve".`)]);
});

it("a dry run names the step that a child's scope has compensated, unless the child starts over", async () => {
  const { run } = await failedOrders(['basket']);

  const plain = await run('retry basket a --dry-run');
  const fromChild = await run('retry basket a --dry-run --from order');

  expect(plain.stdout).toContain('A scope has compensated step "charge" of child "order" "of-a" (from "charge")');
  expect(fromChild.stdout).toBe('Only failed and undone work would run again.\n');
});

it('`retry-all` names the repeated steps once, and the JSON has no field for them', async () => {
  const { run } = await failedOrders();

  const all = await run('retry-all order --dry-run');
  const json = await run('retry-all parent --dry-run --json');
  const single = await run('retry plain a --dry-run --json');

  expect(all.stderr).toContain(`b and 1 more: ${KEEPS}`);
  expect(all.stderr).toContain(`This restarts 2 workflows that have ended. ${REPEATS} step "reserve".`);
  expect(json.stdout).toContain('"id":"a"');
  expect(json.stdout).not.toContain('step \\"charge\\"');
  expect(JSON.parse(single.stdout)).toEqual({ name: 'plain', id: 'a' });
});
