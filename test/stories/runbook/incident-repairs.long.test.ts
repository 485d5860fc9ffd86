// The repairs that docs/guides/incidents/runbook.md leads to, when the incident is less tidy than their examples.
import {
  days,
  defineHandler,
  hours,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  poison,
  retryAfter,
  seconds,
  skip,
  success,
  topic,
  type Delivery,
} from 'pulsework';
import { Messages, type ReplayOptions } from 'pulsework/operations';
import { testFleet, type FleetProcess, type TestFleet } from 'pulsework/testing';
import { defineWorkflow, startOn, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { performBulkAction } from '../../../src/tools/operations/workflows/bulk-actions.js';
import { selectWorkflows, type BulkFilter } from '../../../src/tools/operations/workflows/bulk-selection.js';
import { forkOriginals, selectOriginals } from '../../../src/tools/operations/workflows/bulk-forks.js';
import { WorkflowOperations } from '../../../src/tools/operations/workflows/workflow-operations.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { EVENTS } from '../support/events.js';
import { loadRecipe } from '../support/runbook-commands.js';
import {
  ORDERS,
  billing,
  collectInto,
  distinct,
  orders,
  placeOrders,
  receipts,
  startOrders,
  statuses,
} from '../support/shop.js';
import { ids, running, startFleet } from '../support/story.js';

const job = (run: (flow: ExtendedFlow) => Promise<unknown>, options = {}) =>
  running(defineWorkflow({ name: 'job', version: 1, input: z.string(), ...options, run }));
const once = (ttlMs = days(7)) =>
  idempotent(orders, { key: ({ payload }) => payload, scope: 'charges', store: memoryIdempotencyStore(), ttlMs });
const operationsOf = (fleet: TestFleet) => new WorkflowOperations(fleet.worker(2).runtime);

async function repairAll(fleet: TestFleet, filter: BulkFilter = {}, action: 'retry' | 'resume' = 'retry') {
  const operations = operationsOf(fleet);
  const { workflows } = await fleet.run(selectWorkflows(operations, action, filter));
  await fleet.run(performBulkAction(operations, action, workflows));
  await fleet.advanceBy(minutes(1));
}

async function replay(fleet: TestFleet, options: Partial<ReplayOptions> = {}) {
  const result = await fleet.operate((config, transport) =>
    new Messages({ ...config, transport }).replay({ handler: 'charge', since: new Date(0), ...options }),
  );
  await fleet.advanceBy(seconds(10));
  return result;
}

describe('correct wrong charges', () => {
  async function startCorrections() {
    const bank = { answers: true, refundByKey: new Map<string, string>(), chargeByKey: new Map<string, string>() };
    /** The bank forgets its keys each day. */
    const dated = (key: string) => `${Math.floor((fleet.clock.now() - openedMs) / days(1))} ${key}`;
    const total = (entries: Map<string, string>, id: string) =>
      [...entries.values()].reduce(
        (sum, entry) => sum + (entry.startsWith(`${id} `) ? Number(entry.split(' ')[1]) : 0),
        0,
      );
    async function netCorrection(id: string) {
      const refunded = total(bank.refundByKey, id);
      if (refunded > 0 && !bank.answers) throw new Error('the bank did not answer');
      return total(bank.chargeByKey, id) - refunded;
    }
    async function refund(id: string, cents: number, key: string) {
      bank.refundByKey.set(dated(key), `${id} ${cents}`);
      if (!bank.answers) throw new Error('the bank did not answer');
    }
    const { CorrectCharge } = loadRecipe('roll-back', 'correct-charge.ts', {
      bank: {
        netCorrection,
        refund,
        charge: async (id: string, cents: number, key: string) =>
          void bank.chargeByKey.set(dated(key), `${id} ${cents}`),
      },
      centsOwed: async () => 100,
    }) as { CorrectCharge: new () => { run(): Promise<number> } };
    const fleet = await startFleet(running(CorrectCharge));
    const openedMs = fleet.clock.now();
    async function correct(corrected: string[]) {
      for (const id of corrected) await fleet.workflows.start('correct-charge', { id, input: 999 });
      await fleet.advanceBy(seconds(5));
    }
    return { fleet, bank, correct, refunds: () => [...bank.refundByKey.values()].toSorted() };
  }

  it.each(EVENTS)('a refund whose answers are all lost is paid once through %s and a resume', async (_, event) => {
    const { fleet, bank, correct, refunds } = await startCorrections();
    bank.answers = false;
    await correct(ORDERS);
    await event(fleet);
    await fleet.advanceBy(minutes(120));
    expect(await statuses(fleet, 'correct-charge')).toEqual(['stuck']);

    bank.answers = true;
    await repairAll(fleet, {}, 'resume');

    expect(await statuses(fleet, 'correct-charge')).toEqual(['completed']);
    expect(refunds()).toEqual(ORDERS.map((id) => `${id} 899`));
  });

  it('a stuck refund that is cancelled is paid once, and then undone', async () => {
    const { fleet, bank, correct, refunds } = await startCorrections();
    bank.answers = false;
    await correct(['A-1']);
    await fleet.advanceBy(minutes(120));
    bank.answers = true;

    await fleet.workflows.cancel('correct-charge', 'A-1');
    await fleet.workflows.resume('correct-charge', 'A-1');
    await fleet.advanceBy(minutes(1));

    expect(await statuses(fleet, 'correct-charge')).toEqual(['cancelled']);
    expect([refunds(), [...bank.chargeByKey.values()]]).toEqual([['A-1 899'], ['A-1 899']]);
  });
});

describe('run a step again in finished workflows', () => {
  function search() {
    const indexed: Record<string, string> = {};
    const release = (text: string) => () =>
      job(async (flow) => {
        const extracted = await flow.step('extract', () => text);
        await flow.sleep('review', minutes(30));
        await flow.step('index', () => (indexed[flow.id.replace('-fork', '')] = extracted));
      });
    return { release, garbled: () => Object.keys(indexed).filter((id) => indexed[id] !== 'right') };
  }

  async function forkAll(fleet: TestFleet, createdFromMs: number, createdBeforeMs: number) {
    const operations = operationsOf(fleet);
    const fork = { from: 'extract', withSignals: true };
    const { workflows } = await fleet.run(selectOriginals(operations, { createdFromMs, createdBeforeMs }, fork));
    await fleet.run(forkOriginals(operations, workflows, fork));
    await fleet.advanceBy(minutes(40));
  }

  it.each(['start', 'end'])('the range ends at the %s of a slow rollout of the fix', async (moment) => {
    const { release, garbled } = search();
    const fixed = release('right');
    const fleet = await startFleet(release('garbled'));
    const rolloutStartMs = fleet.clock.now();
    await fleet.deploy(fixed, { workers: 1 });
    await startOrders(fleet, 'job');
    await fleet.deploy(fixed);
    const rolloutEndMs = fleet.clock.now();
    await fleet.advanceBy(minutes(40));

    await forkAll(fleet, 0, moment === 'end' ? rolloutEndMs : rolloutStartMs);

    expect(garbled().length > 0).toBe(moment === 'start');
  });

  it.each([true, false])('the command is repeated for unfinished workflows (fixed --since: %s)', async (isFixed) => {
    const { release, garbled } = search();
    const fleet = await startFleet(release('garbled'));
    await startOrders(fleet, 'job');
    await fleet.deploy(release('right'));
    const fixedMs = fleet.clock.now();
    const sinceMs = () => (isFixed ? fixedMs : fleet.clock.now()) - minutes(10);

    await forkAll(fleet, sinceMs(), fixedMs);
    await forkAll(fleet, sinceMs(), fixedMs);

    expect(garbled().toSorted()).toEqual(isFixed ? [] : ORDERS);
  });
});

it.each([
  { name: 'skips those begun before its range', sinceMs: hours(1), status: 'failed' },
  { name: 'retries those begun in its range', sinceMs: hours(4), status: 'completed' },
])('of the workflows that failed just now, retry-all $name', async ({ sinceMs, status }) => {
  const shipping = (isFixed: boolean) =>
    job((flow) => flow.sleep('pack', hours(3)).then(() => flow.step('ship', () => isFixed || poison('a bug'))));
  const fleet = await startFleet(shipping(false));
  await startOrders(fleet, 'job');
  await fleet.advanceBy(hours(3.1));
  await fleet.deploy(shipping(true));

  await repairAll(fleet, { createdFromMs: fleet.clock.now() - sinceMs });

  expect(await statuses(fleet, 'job')).toEqual([status]);
});

it('a paused type runs no further harmful step, although timers and retries are due during the deploy', async () => {
  const ran: string[] = [];
  const release = (text: string) =>
    job(async (flow) => {
      await flow.sleep('wait', seconds(20));
      await flow.step('send', () => (ran.push(text), text === 'right' || retryAfter(seconds(20))));
    });
  const fleet = await startFleet(release('harm'));
  await startOrders(fleet, 'job', ORDERS.slice(0, 3));
  await fleet.advanceBy(seconds(20));
  await startOrders(fleet, 'job', ORDERS.slice(3));

  await fleet.workflows.pauseType('job');
  ran.length = 0;
  await fleet.advanceBy(minutes(1));
  await fleet.deploy(release('right'));
  await fleet.workflows.resumeType('job');
  await fleet.advanceBy(minutes(2));

  expect(ran).toEqual(ORDERS.map(() => 'right'));
});

it.each([true, false])('a start is repeated after its failed workflow was forked (deleted: %s)', async (deletes) => {
  const charged: string[] = [];
  const release = (isFixed: boolean) =>
    job(
      async (flow) => {
        await flow.step('charge', () => charged.push(flow.id));
        await flow.step('ship', () => isFixed || poison('a bug'));
      },
      { triggers: [startOn(orders, { id: ({ payload }) => payload })] },
    );
  const fleet = await startFleet(release(false));
  await placeOrders(fleet, ['a']);
  await fleet.deploy(release(true));
  await fleet.workflows.fork('job', 'a', { id: 'a-fork', from: 'ship' });
  if (deletes) await fleet.workflows.handle('job', 'a').delete();

  await placeOrders(fleet, ['a']);
  await fleet.advanceBy(minutes(1));

  expect(charged).toHaveLength(deletes ? 2 : 1);
});

it.each([
  { name: 'ships after a deploy of that version', remedy: 'deploy', ran: ['charge', 'ship'] },
  { name: 'does not ship after a termination', remedy: 'terminate', ran: ['charge'] },
])('a paid order whose version a rollback has removed $name', async ({ remedy, ran: expected }) => {
  const ran: string[] = [];
  const versionOf = (version: number) =>
    defineWorkflow({
      name: 'job',
      version,
      input: z.string(),
      async run(flow) {
        await flow.step('charge', () => ran.push('charge'), { compensate: () => ran.push('refund') });
        await flow.sleep('pack', minutes(5));
        await flow.step('ship', () => ran.push('ship'));
      },
    });
  const next = running(versionOf(1), versionOf(2));
  const fleet = closedAfterTest(await testFleet(next));
  await startOrders(fleet, 'job', ['a']);
  await fleet.deploy(running(versionOf(1)));
  await fleet.advanceBy(minutes(10));

  await (remedy === 'deploy' ? fleet.deploy(next) : fleet.workflows.terminate('job', 'a'));
  await fleet.advanceBy(minutes(10));

  expect(ran).toEqual(expected);
});

describe('a replay without "again"', () => {
  it.each([true, false])('finds orders for which the handler returned skip() (again: %s)', async (again) => {
    const charged: string[] = [];
    const options = { idempotent: once() };
    const fleet = await startFleet(billing(() => skip('not supported'), options));
    await placeOrders(fleet);
    await fleet.deploy(billing(collectInto(charged), options));

    await replay(fleet, { again });

    expect(charged.toSorted()).toEqual(again ? ORDERS : []);
  });

  it.each([
    { name: 'suppresses a recent order', ageMs: hours(1), counts: { suppressed: ORDERS.length, skipped: 0 } },
    { name: 'skips an older order', ageMs: days(2), counts: { suppressed: 0, skipped: ORDERS.length } },
  ])('$name, if idempotency records last a day', async ({ ageMs, counts }) => {
    const charged: string[] = [];
    const fleet = await startFleet(billing(collectInto(charged), { idempotent: once(days(1)) }));
    await placeOrders(fleet);
    await fleet.advanceBy(ageMs);

    expect(await replay(fleet)).toMatchObject(counts);

    expect(charged).toHaveLength(ORDERS.length);
  });
});

it.each([
  { name: 'ships once after an idempotent replay', remedy: 'replay', isIdempotent: true, shipments: 1 },
  { name: 'ships once after a plain replay', remedy: 'replay', isIdempotent: false, shipments: 1 },
  { name: 'ships twice after a new publish', remedy: 'publish', isIdempotent: true, shipments: 2 },
])('an order whose transaction result is produced again $name', async ({ remedy, isIdempotent, shipments }) => {
  const shipped: string[] = [];
  const invoicing = billing(({ payload }) => success(receipts.message(payload)), {
    transactional: true,
    ...(isIdempotent && { idempotent: once() }),
  });
  const ship = defineHandler({ name: 'ship', subscription: 'shipping', source: orders, handle: collectInto(shipped) });
  const fleet = await startFleet({ handlers: [...invoicing.handlers, ship] });
  await placeOrders(fleet, ['lost', 'other']);

  await (remedy === 'replay' ? replay(fleet, { key: 'lost' }) : placeOrders(fleet, ['lost']));

  const invoiced = fleet.published(receipts).map(({ payload }) => String(payload));
  expect(invoiced.toSorted()).toEqual(['lost', 'lost', 'other']);
  expect(shipped.filter((id) => id === 'lost')).toHaveLength(shipments);
});

it.each([true, false])('the flood recipe is taken back (the overflow handler stays: %s)', async (keepsOverflow) => {
  const mails = topic<string>('mails');
  const overflow = topic<string>('mails-overflow');
  const sent: string[] = [];
  const sender =
    ({ sleep }: FleetProcess) =>
    (address: string) =>
      sleep(seconds(20)).then(() => void sent.push(address));
  const fleet = closedAfterTest(
    await testFleet((process) => {
      const { Mailer } = loadRecipe('tenants', 'mailer.ts', { send: sender(process) }) as { Mailer: new () => object };
      return { handlers: [Mailer] };
    }),
  );
  const flood = ids('mail', 400);
  for (const address of flood) await fleet.publish(mails, address, { properties: { tenant: 'large' } });
  await fleet.advanceBy(seconds(5));

  await fleet.deploy((process) => {
    const handle = ({ payload }: Delivery<string>) => sender(process)(payload).then(() => success());
    const source = keepsOverflow ? [mails, overflow] : [mails];
    return { handlers: [defineHandler({ name: 'mailer', subscription: 'mailer', source, handle })] };
  });
  await fleet.advanceBy(minutes(30));

  expect(distinct(sent).length === flood.length).toBe(keepsOverflow);
});

it('a pause lasts through a deploy that renames the handler, and a rollback', async () => {
  const charged: string[] = [];
  const release = (name: string) => ({
    handlers: [defineHandler({ name, subscription: 'billing', source: orders, handle: collectInto(charged) })],
    status: true,
  });
  const fleet = await startFleet(release('charge'));
  const target = { handler: 'charge', subscription: 'billing', sources: ['persistent://public/default/orders'] };
  const send = (action: string) =>
    fleet.publish('pulsework-control', { format: 1, id: action, atMs: fleet.clock.now(), action, ...target });
  await send('pause');
  await fleet.advanceBy(seconds(1));
  await placeOrders(fleet);

  for (const name of ['collect', 'charge']) await fleet.deploy(release(name));
  expect(charged).toEqual([]);
  await send('resume');
  await fleet.advanceBy(seconds(10));

  expect(charged.toSorted()).toEqual(ORDERS);
});
