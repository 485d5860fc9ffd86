// The recipes of docs/guides/production/dashboard.md on three workers, each of which serves the dashboard.
import { minutes, poison, seconds, success } from 'pulsework';
import { dashboard, type Dashboard } from 'pulsework/dashboard';
import type { FleetProcess, TestFleet } from 'pulsework/testing';
import { defineWorkflow } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import type { GroupPage, RedriveOrPurgeJob } from '../../../src/tools/operations/dead-letters/browsing/types.js';
import { loadAutoCodec } from '../../../src/schemas/installed-codec.js';
import type { HandlerDetail, Overview, WorkerList } from '../../../src/tools/operations/monitor/types.js';
import { callApi } from '../../support/dashboard-api.js';
import { HANDLER_EVENTS, stayDown } from '../support/events.js';
import { ORDERS, billing, collectInto, placeOrders, startOrders, statuses } from '../support/shop.js';
import { running, startFleet } from '../support/story.js';

type Config = Partial<ReturnType<typeof billing> & ReturnType<typeof running>>;

const reject = () => poison('the bank rejected the card');

async function startShop(first: Config) {
  // The virtual clock would not wait for these modules to load.
  await loadAutoCodec();
  const dashboards = new Map<string, Dashboard>();
  const all: Dashboard[] = [];
  // A crashed worker does not close its server.
  onTestFinished(() => all.forEach((plugin) => void plugin.onClose?.(undefined)));
  const release =
    (config: Config, version = '1') =>
    ({ name }: FleetProcess) => {
      const plugin = dashboard({ port: 0 });
      all.push(plugin);
      dashboards.set(name, plugin);
      return { ...config, status: { version }, plugins: [plugin] };
    };
  const fleet = await startFleet(release(first));
  return { fleet, release, open: (worker: number) => browser(fleet, dashboards.get(`worker-${worker}`)!) };
}

/** Advances the clock in small steps. `fleet.run` would jump from timer to timer while the request is on its way. */
async function whileClockRuns<T>(fleet: TestFleet, request: Promise<T>) {
  const state = { isDone: false };
  const finish = () => void (state.isDone = true);
  request.then(finish, finish);
  while (!state.isDone) await fleet.advanceBy(10);
  return request;
}

function browser(fleet: TestFleet, plugin: Dashboard) {
  async function call<T = unknown>(path: string, body?: object): Promise<T> {
    const response = await whileClockRuns(fleet, callApi<T>(plugin, path, body));
    expect(response).toMatchObject({ status: 200, body: response.body });
    return response.body;
  }
  /** A view loads in the background, and the page asks again. */
  async function view<T>(path: string): Promise<T> {
    await call(path);
    await fleet.advanceBy(seconds(6));
    return call<T>(path);
  }
  async function count(action: 'redrive' | 'purge', selection: object = { handler: 'charge' }) {
    await view('dead-letters/groups');
    const { id } = await call<RedriveOrPurgeJob>('dead-letters/prepare', { action, ...selection });
    const job = () => view<RedriveOrPurgeJob>(`dead-letters/change?change=${id}`);
    const confirm = (settings = {}) => call('dead-letters/confirm', { change: id, ...settings });
    return { selected: (await job()).counted?.selected, confirm, job };
  }
  const letters = async () => (await view<GroupPage>('dead-letters/groups')).letters;
  return { call, view, count, letters };
}

describe('see and control all workers', () => {
  it.each([
    ...HANDLER_EVENTS,
    ['an hour without workers', (fleet: TestFleet) => stayDown(fleet, minutes(60))] as const,
  ])('a pause and its reason last through %s, until another dashboard resumes', async (_, event) => {
    const charged: string[] = [];
    const { fleet, open } = await startShop(billing(collectInto(charged)));
    await open(1).call('handler/pause', { handler: 'charge', reason: 'gateway incident' });
    await placeOrders(fleet);
    await event(fleet);
    await fleet.advanceBy(minutes(1));
    expect((await open(2).view<HandlerDetail>('handler?handler=charge')).pause?.reason).toBe('gateway incident');
    expect(charged).toEqual([]);
    for (const worker of [2, 3]) await open(worker).call('handler/resume', { handler: 'charge' });
    await fleet.advanceBy(seconds(10));
    expect(charged.toSorted()).toEqual(ORDERS);
  });

  it('the list of workers shows a rollout that stopped halfway, and a crashed worker as missing', async () => {
    const config = billing(() => success());
    const { fleet, release, open } = await startShop(config);
    await fleet.deploy(release(config, '2'), { workers: 1 });
    fleet.worker(3).crash();
    await fleet.advanceBy(seconds(20));
    for (const worker of [1, 2]) {
      const { workers } = await open(worker).view<WorkerList>('workers');
      expect(workers.map(({ version, state }) => `${version} ${state}`).sort()).toEqual([
        '1 missing',
        '1 running',
        '2 running',
      ]);
    }
  });

  it('skip unblocks a key although a deploy has moved it since the page was loaded', async () => {
    const charged: string[] = [];
    const { fleet, open } = await startShop(
      billing((delivery) => (delivery.payload === 'bad' ? reject() : collectInto(charged)(delivery)), {
        type: 'key-shared',
        ordering: 'key',
        onDeadLetter: 'block-key',
      }),
    );
    for (const payload of ['bad', 'next']) await fleet.publish('orders', payload, { key: 'customer-7' });
    const { blockedKeys } = await open(1).view<HandlerDetail>('handler?handler=charge');
    await fleet.restart();
    await open(2).call('handler/skip', { ...blockedKeys.rows[0], handler: 'charge' });
    await fleet.advanceBy(seconds(10));
    expect([charged, await open(3).letters()]).toEqual([['next'], 1]);
  });
});

describe('dead letters', () => {
  async function startFixedShop() {
    const charged: string[] = [];
    const shop = await startShop(billing(reject));
    await placeOrders(shop.fleet);
    await shop.fleet.deploy(shop.release(billing(collectInto(charged))));
    return { ...shop, charged };
  }

  it.each([
    ['restarts', (fleet: TestFleet) => fleet.worker(1).restart()],
    ['crashes', async (fleet: TestFleet) => fleet.worker(1).crash()],
  ])('another dashboard finishes a redrive whose worker %s', async (_, event) => {
    const { fleet, open, charged } = await startFixedShop();
    await (await open(1).count('redrive')).confirm({ ratePerSecond: 1 });
    await fleet.advanceBy(3_500);
    await event(fleet);
    const remaining = ORDERS.length - charged.length;
    const rest = await open(2).count('redrive');
    await rest.confirm();
    expect([remaining > 0, rest.selected]).toEqual([true, remaining]);
    expect([await open(3).letters(), charged.toSorted()]).toEqual([0, ORDERS]);
  });

  it('two operators who confirm the same redrive on two workers charge each order once', async () => {
    const { fleet, open, charged } = await startFixedShop();
    const jobs = [await open(1).count('redrive'), await open(2).count('redrive')];
    for (const { confirm } of jobs) await confirm({ ratePerSecond: 1 });
    await fleet.advanceBy(minutes(1));
    for (const { job } of jobs) expect(await job()).toMatchObject({ state: 'done' });
    expect(charged.toSorted()).toEqual(ORDERS);
    for (const worker of [1, 2, 3]) expect(await open(worker).letters()).toBe(0);
  });

  it('a purge spares the letters that arrive between the count and the confirmation', async () => {
    const { fleet, open } = await startShop(billing(reject));
    await placeOrders(fleet, ORDERS.slice(0, 4));
    const purge = await open(1).count('purge');
    await placeOrders(fleet, ORDERS.slice(4));
    await purge.confirm();
    expect([purge.selected, await open(1).letters(), await open(2).letters()]).toEqual([4, 5, 5]);
  });

  it('a corrected payload is charged once, although two operators edit the same letter', async () => {
    const charged: string[] = [];
    const { fleet, open } = await startShop(
      billing((delivery) => (delivery.payload === 'typo' ? reject() : collectInto(charged)(delivery))),
    );
    await placeOrders(fleet, ['typo']);
    const { items } = await open(1).view<{ items: { id: string }[] }>('dead-letters/letters');
    const edit = { id: items[0]!.id, payload: '"corrected"' };
    for (const { confirm, job } of [await open(1).count('redrive', edit), await open(2).count('redrive', edit)]) {
      await confirm();
      await job();
    }
    expect([charged, await open(3).letters()]).toEqual([['corrected'], 0]);
  });

  it('an open dashboard stops listing letters that have expired', async () => {
    const { fleet, open } = await startShop(billing(reject));
    await placeOrders(fleet, ORDERS.slice(0, 4));
    expect(await open(1).letters()).toBe(4);
    await fleet.advanceBy(minutes(2));
    await placeOrders(fleet, ORDERS.slice(4));
    fleet.broker.expireMessages('orders-billing-DLQ', 'billing', minutes(1));
    await open(1).letters();
    await fleet.advanceBy(minutes(1));
    expect(await open(1).letters()).toBe(5);
  });
});

describe('workflows', () => {
  const approval = defineWorkflow({
    name: 'approval',
    version: 1,
    input: z.string(),
    run: (flow) => flow.signal('decision'),
  });

  it('the view lists workflows while the broker is down, and its cancellations take effect', async () => {
    const { fleet, open } = await startShop(running(approval));
    await startOrders(fleet, 'approval');
    const endOutage = fleet.isolateBroker();
    expect(JSON.stringify(await open(1).view('workflows?name=approval'))).toContain(ORDERS[8]);
    await open(2).call('workflows/cancel-all', { workflows: ORDERS.map((id) => ({ name: 'approval', id })) });
    endOutage();
    await fleet.advanceBy(minutes(1));
    expect(await statuses(fleet, 'approval')).toEqual(['cancelled']);
  });

  it.each(['isolateBroker', 'isolateDatabase'] as const)(
    'the overview lists a problem during %s, and none after it',
    async (isolate) => {
      const { fleet, open } = await startShop(running(approval));
      await startOrders(fleet, 'approval');
      const problems = async () => (await open(1).view<Overview>('overview')).attention;
      expect(await problems()).toEqual([]);
      const endOutage = fleet[isolate]();
      await fleet.advanceBy(minutes(2));
      expect(await problems()).not.toEqual([]);
      endOutage();
      await fleet.advanceBy(minutes(2));
      expect(await problems()).toEqual([]);
    },
  );
});
