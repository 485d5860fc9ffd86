// The commands that change workflows and schedules.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { days } from 'pulsework';
import { expect } from 'vitest';
import type { Prepared, RepeatCase } from './case.js';
import type { Shop } from './shop.js';

const SHIPPED = ['charge', 'ship'];
const REFUNDED = ['charge', 'refund'];

const untilEffect = ({ ledger }: Shop, effect: string) => expect.poll(() => ledger.effects).toContain(effect);

/** Starts the order `A-1`, and repairs the services once it has the status. */
async function order(shop: Shop, plan: string, status: string, ...down: string[]): Promise<void> {
  for (const service of down) shop.ledger.down.add(service);
  await shop.workflows.start('order', { id: 'A-1', input: plan, attributes: { shop: 'north' } });
  await untilEffect(shop, 'charge');
  await expect.poll(() => shop.ledger.refusals).toHaveLength(down.length);
  await shop.untilStatus(status);
  shop.ledger.down.clear();
}

/** Both the command for one order and that for all of them. */
function oneAndAll(
  command: string,
  [one, all]: readonly [string, string],
  prepare: (shop: Shop) => Promise<Omit<Prepared, 'args'>>,
  effects: readonly string[],
): RepeatCase[] {
  const withArgs = (args: string) => async (shop: Shop) => ({ ...(await prepare(shop)), args });
  return [
    { command: `workflows ${command}`, prepare: withArgs(one), effects },
    { command: `workflows ${command}-all`, prepare: withArgs(all), effects },
  ];
}

function ends(shop: Shop, status: string, id?: string): Omit<Prepared, 'args'> {
  const until = () => shop.untilStatus(status, id);
  return { untilApplied: until, finish: until };
}

function schedule(command: string, flags: string, check: (shop: Shop) => Promise<unknown>): RepeatCase {
  return {
    command: `schedules ${command}`,
    async prepare(shop) {
      await shop.workflows.schedules.set('order', 'yearly', { everyMs: days(365), input: 'plain' });
      if (command === 'resume') await shop.workflows.schedules.pause('order', 'yearly');
      return { args: `order yearly${flags}`, finish: () => check(shop) };
    },
    effects: [],
  };
}

const expectSchedules = (expected: object[]) => (shop: Shop) =>
  expect.poll(() => shop.workflows.schedules.list('order')).toMatchObject(expected);

const expectGone = (shop: Shop) => async () => expect(await shop.workflows.describe('order', 'A-1')).toBeUndefined();

export const WORKFLOW_CASES: readonly RepeatCase[] = [
  {
    command: 'workflows start',
    prepare: async (shop) => ({ args: 'order A-1 "plain"', ...ends(shop, 'completed') }),
    effects: SHIPPED,
  },
  {
    command: 'workflows start',
    variant: '--file',
    async prepare(shop) {
      writeFileSync(join(shop.cwd, 'orders.ndjson'), '{"id":"A-1","input":"plain"}');
      return { args: 'order --file orders.ndjson', ...ends(shop, 'completed') };
    },
    effects: SHIPPED,
  },
  {
    command: 'workflows signal',
    variant: '--event-id',
    async prepare(shop) {
      await order(shop, 'tips', 'running');
      return { args: 'order A-1 tip --event-id t-1', untilApplied: () => untilEffect(shop, 'tip') };
    },
    effects: ['charge', 'tip'],
  },
  {
    command: 'workflows signal',
    variant: 'adds a signal each time',
    prepare: (shop) => order(shop, 'tips', 'running').then(() => ({ args: 'order A-1 tip' })),
    effects: ['charge', 'tip', 'tip'],
  },
  ...['', ' --event-id w-1'].map((flags): RepeatCase => ({
    command: 'workflows wake',
    variant: `in a loop${flags}`,
    async prepare(shop) {
      const untilSleeping = () =>
        expect
          .poll(async () => (await shop.workflows.describe('order', 'A-1'))?.waits)
          .toMatchObject([{ name: 'month' }]);
      await order(shop, 'monthly', 'running');
      await untilSleeping();
      return { args: `order A-1 month${flags}`, untilApplied: () => untilEffect(shop, 'bill').then(untilSleeping) };
    },
    effects: ['charge', 'bill'],
  })),
  {
    command: 'workflows wake',
    variant: '--start',
    async prepare(shop) {
      await shop.workflows.start('order', { id: 'A-1', input: 'plain', startAt: new Date(Date.now() + days(1)) });
      return { args: 'order A-1 --start', ...ends(shop, 'completed') };
    },
    effects: SHIPPED,
  },
  {
    command: 'workflows resolve',
    async prepare(shop) {
      await order(shop, 'approval', 'running');
      await expect.poll(() => shop.tokens).toHaveLength(1);
      return { args: `-- ${shop.tokens[0]} null`, ...ends(shop, 'completed') };
    },
    effects: SHIPPED,
  },
  ...oneAndAll(
    'cancel',
    ['order A-1 --yes', 'order --yes'],
    async (shop) => {
      await order(shop, 'loan', 'running');
      const waitsFor = (name: string) =>
        expect.poll(async () => (await shop.workflows.describe('order', 'A-1'))?.waits).toMatchObject([{ name }]);
      await waitsFor('loan');
      return {
        untilApplied: () => waitsFor('returned'),
        finish: () => waitsFor('returned').then(() => shop.workflows.signal('order', 'A-1', 'returned')),
      };
    },
    ['charge', 'recall', 'deposit', 'refund'],
  ),
  {
    command: 'workflows cancel',
    variant: '--terminate',
    prepare: (shop) =>
      order(shop, 'loan', 'running').then(() => ({ args: 'order A-1 --terminate --yes', ...ends(shop, 'terminated') })),
    effects: ['charge'],
  },
  ...oneAndAll(
    'retry',
    ['order A-1 --yes', 'order --yes'],
    (shop) => order(shop, 'plain', 'failed', 'ship').then(() => ends(shop, 'completed')),
    [...REFUNDED, ...SHIPPED],
  ),
  {
    command: 'workflows retry',
    variant: '--fork',
    prepare: (shop) =>
      order(shop, 'plain', 'completed').then(() => ({
        args: 'order A-1 --from ship --fork A-2 --yes',
        ...ends(shop, 'completed', 'A-2'),
      })),
    effects: [...SHIPPED, 'ship'],
  },
  {
    command: 'workflows fork-all',
    prepare: (shop) =>
      order(shop, 'plain', 'completed').then(() => ({
        args: 'order --from ship --suffix _2 --yes',
        ...ends(shop, 'completed', 'A-1_2'),
      })),
    effects: [...SHIPPED, 'ship'],
  },
  ...oneAndAll(
    'resume',
    ['order A-1', 'order --yes'],
    (shop) => order(shop, 'plain', 'stuck', 'ship', 'refund').then(() => ends(shop, 'failed')),
    REFUNDED,
  ),
  ...oneAndAll(
    'mark-done',
    ['order A-1 charge --yes', 'order charge --yes'],
    (shop) => order(shop, 'plain', 'stuck', 'ship', 'refund').then(() => ends(shop, 'failed')),
    ['charge'],
  ),
  ...oneAndAll(
    'mark-failed',
    ['order A-1 ship --yes', 'order ship --yes'],
    (shop) => order(shop, 'held', 'stuck', 'ship').then(() => ends(shop, 'failed')),
    REFUNDED,
  ),
  {
    command: 'workflows run-retries',
    async prepare(shop) {
      await order(shop, 'backoff', 'running', 'ship');
      await expect.poll(async () => (await shop.run('workflows run-retries order --dry-run')).stdout).toContain('A-1');
      return { args: 'order --yes', ...ends(shop, 'completed') };
    },
    effects: SHIPPED,
  },
  {
    command: 'workflows pause',
    async prepare(shop) {
      await order(shop, 'tips', 'running');
      const finish = async (): Promise<void> => {
        await shop.workflows.signal('order', 'A-1', 'tip');
        await shop.letMarkersPass();
        expect(shop.ledger.effects).toEqual(['charge']);
        await shop.workflows.unpause('order', 'A-1');
      };
      return { args: 'order A-1', finish };
    },
    effects: ['charge', 'tip'],
  },
  {
    command: 'workflows unpause',
    async prepare(shop) {
      await order(shop, 'held', 'stuck', 'ship');
      await shop.workflows.pause('order', 'A-1');
      const untilError = (isPause: boolean) =>
        expect
          .poll(async () => (await shop.workflows.describe('order', 'A-1'))?.error?.name === 'WorkflowPaused')
          .toBe(isPause);
      await untilError(true);
      return { args: 'order A-1', untilApplied: () => untilError(false), finish: () => untilError(false) };
    },
    effects: ['charge'],
  },
  ...oneAndAll(
    'delete',
    ['order A-1 --yes', 'order --attribute shop=north --yes'],
    (shop) => order(shop, 'plain', 'completed').then(() => ({ finish: expectGone(shop) })),
    SHIPPED,
  ),
  {
    command: 'workflows purge',
    prepare: (shop) =>
      order(shop, 'tips', 'running').then(() => ({ args: 'order A-1 --yes', finish: expectGone(shop) })),
    effects: ['charge'],
  },
  {
    command: 'workflows claim',
    prepare: (shop) => order(shop, 'plain', 'completed').then(() => ({ args: 'order' })),
    effects: SHIPPED,
  },
  schedule('set', ' --every 400d --input "plain"', expectSchedules([{ everyMs: days(400) }])),
  schedule('pause', '', expectSchedules([{ paused: true }])),
  schedule('resume', '', expectSchedules([{ paused: false }])),
  schedule('delete', ' --yes', expectSchedules([])),
  {
    ...schedule('trigger', '', expectSchedules([{ id: 'yearly' }])),
    variant: 'adds a run each time',
    effects: [...SHIPPED, ...SHIPPED],
  },
];
