// "Log from a workflow" of docs/guides/workflows/workflows.md on three workers.
import { minutes, poison, seconds, type LogFields } from 'pulsework';
import { rehearse } from 'pulsework/operations';
import { replayHistory, testWorkflow, type FleetProcess } from 'pulsework/testing';
import { Workflow, defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { crashAll } from '../support/events.js';
import { running, startFleet } from '../support/story.js';

const ALL_LINES = ['started', 'charging', 'charged', 'approved', 'shipped'];

function recorder() {
  const lines: { message: string; fields: LogFields }[] = [];
  const write = (message: string, fields: LogFields = {}) => {
    // A real logger reads the clock, which workflow code must not do.
    if ('own' in fields && Date.now() > 0) lines.push({ message, fields });
  };
  const logger = { debug: write, info: write, warn: write, error: write };
  return { lines, logger, messages: () => lines.map(({ message }) => message) };
}

const order = ({ sleep }: Pick<FleetProcess, 'sleep'>, world: { canShip: boolean }, hasBug = false) =>
  defineWorkflow({
    name: 'order',
    version: 1,
    input: z.string(),
    async run(flow) {
      const own = { own: true };
      flow.query('state', () => flow.log.info('queried', own));
      flow.log.info('started', own);
      await flow.step('charge', () => sleep(seconds(5)).then(() => flow.log.debug('charging', own)));
      flow.log.info('charged', own);
      await flow.signal('approved');
      if (hasBug) throw new TypeError('a bug');
      flow.log.warn('approved', own);
      await flow.step('ship', () => (world.canShip ? undefined : poison('no stock')));
      flow.log.error('shipped', own);
    },
  });

async function startOrder(hasBug = false) {
  const { logger, messages } = recorder();
  const world = { canShip: true };
  const release = (isBuggy: boolean) => (process: FleetProcess) => ({
    ...running(order(process, world, isBuggy)),
    logger,
  });
  const fleet = await startFleet(release(hasBug));
  await fleet.workflows.start('order', { id: 'a', input: 'a' });
  await fleet.advanceBy(seconds(1));
  return { fleet, messages, world, release, handle: () => fleet.workflows.handle('order', 'a') };
}

it('writes each line once through a deploy, a crash, queries and a rehearsal', async () => {
  const { fleet, messages, release, handle, world } = await startOrder();
  await fleet.deploy(release(false));
  await crashAll(fleet);
  await handle().query('state');
  await fleet.operate(rehearse);
  await handle().signal('approved');
  await handle().query('state');
  await handle().result();
  await replayHistory(order({ sleep: () => Promise.resolve() }, world), await handle().history());
  expect(messages()).toEqual(ALL_LINES);
});

it('writes the lines after a step that ended during a pause', async () => {
  const { fleet, messages, handle } = await startOrder();
  await fleet.workflows.pause('order', 'a');
  await fleet.advanceBy(minutes(1));
  expect(messages()).toEqual(['started', 'charging']);
  await fleet.workflows.unpause('order', 'a');
  await handle().signal('approved');
  await handle().result();
  expect(messages()).toEqual(ALL_LINES);
});

it('is silent while a workflow stays blocked, and goes on with the corrected code', async () => {
  const { fleet, messages, release, handle } = await startOrder(true);
  await handle().signal('approved');
  await fleet.advanceBy(minutes(25));
  await fleet.deploy(release(false));
  await handle().result();
  expect(messages()).toEqual(ALL_LINES);
});

it('does not repeat the lines of the work that a retry keeps', async () => {
  const { messages, world, handle } = await startOrder();
  world.canShip = false;
  await handle().signal('approved');
  await expect(handle().result()).rejects.toThrow('no stock');
  world.canShip = true;
  await handle().retry();
  await handle().result();
  expect(messages()).toEqual(ALL_LINES);
});

it('writes the first lines in the retry of a run that was cancelled before its start time', async () => {
  const { logger, messages } = recorder();
  const fleet = await startFleet((process) => ({ ...running(order(process, { canShip: true })), logger }));
  const startAt = new Date(fleet.clock.now() + minutes(1));
  const handle = await fleet.workflows.start('order', { id: 'a', input: 'a', startAt });
  await handle.cancel();
  await expect(handle.result()).rejects.toThrow('cancelled');
  await handle.retry();
  await handle.signal('approved');
  await handle.result();
  expect(messages()).toEqual(ALL_LINES);
});

it('names the workflow, and keeps the fields as they were at the call, in each run of a class', async () => {
  @Workflow('batch', { version: 1, input: z.number() })
  class Batch {
    async run(flow: ExtendedFlow<Batch>, round: number) {
      const own = [round];
      flow.log.info('sending', { own });
      own.pop();
      if (round < 2) await flow.continueAsNew(round + 1);
    }
  }
  const { lines, logger } = recorder();
  await using test = await testWorkflow(Batch, { logger });
  await test.start(Batch, { id: 'a', input: 1 });
  await test.result(Batch, 'a');
  expect(lines.map(({ fields }) => fields)).toEqual([1, 2].map((own) => ({ workflow: 'batch', id: 'a', own: [own] })));
});
