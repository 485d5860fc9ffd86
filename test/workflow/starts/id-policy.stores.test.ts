// The `idReuse` option of a definition.
import { seconds, topic } from 'pulsework';
import { defineWorkflow, signalOn, startOn, type IdReusePolicy } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { NO_SCANS, define } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { inVirtualTime, type VirtualFleet } from '../../support/workflow/virtual-fleet.js';

function job(idReuse: IdReusePolicy, runs: string[]) {
  return defineWorkflow({
    name: 'job',
    version: 1,
    input: z.string(),
    idReuse,
    async run(flow, input) {
      await flow.step('work', () => void runs.push(`${input} ${flow.run}`));
      await flow.sleep('pause', 100);
      if (input.startsWith('bad')) throw flow.failure('bad input');
      return input;
    },
  });
}

/** Collects events for a second, and then takes another second to send them. */
function digest(fleet: VirtualFleet, sent: unknown[][]) {
  const events = topic('events', { payload: z.string() });
  return defineWorkflow({
    name: 'digest',
    version: 1,
    input: z.string(),
    idReuse: 'after-end',
    triggers: [startOn(events, { id: () => 'ann' }), signalOn(events, { signal: 'event', id: () => 'ann' })],
    async run(flow) {
      const items = [await flow.signal('event')];
      await flow.sleep('collect', seconds(1));
      for (let item; (item = await flow.signal('event', { timeoutMs: 0 })) !== undefined;) items.push(item);
      await flow.step('send', () => fleet.pause(seconds(1)).then(() => void sent.push(items)));
    },
  });
}

for (const [policy, expected] of [
  ['never', ['bad 1']],
  ['after-failure', ['bad 1', 'good 1']],
  ['after-end', ['bad 1', 'good 1', 'again 1']],
] as const) {
  inVirtualTime(`idReuse "${policy}" decides which starts begin a run, and a repeat never does`, async (fleet) => {
    const runs: string[] = [];
    const workflows = await fleet.worker([job(policy, runs)], NO_SCANS);
    const start = (input: string) => workflows.start('job', { id: '1', input, eventId: input });
    for (const input of ['bad', 'good', 'again', 'bad', 'good', 'during bad']) {
      await Promise.all([start(input), start(input)]);
      await start(`during ${input.replace('during ', '')}`);
      await fleet.advanceBy(200);
      if (input === 'again') expect(runs).toEqual(expected);
    }

    expect(runs).toEqual(expected);
  });
}

inVirtualTime('a trigger begins the next digest, also with a message that the last one left unread', async (fleet) => {
  const sent: unknown[][] = [];
  const workflows = await fleet.worker([digest(fleet, sent)], NO_SCANS);
  const publish = async (item: string, thenMs: number): Promise<void> => {
    const properties = { 'pulsework-message-id': item };
    await fleet.broker.publish('events', { payload: Buffer.from(JSON.stringify(item)), key: 'ann', properties });
    await fleet.advanceBy(thenMs);
  };
  await publish('a', 100);
  await publish('b', 100);
  const handle = workflows.handle('digest', 'ann');
  while ((await handle.describe())?.waits[0]?.name !== 'send') await fleet.advanceBy(250);
  await publish('c', 100);
  await publish('d', seconds(20));
  await publish('e', seconds(20));
  await publish('a', seconds(20));

  expect(sent).toEqual([['a', 'b'], ['c', 'd'], ['e']]);
  expect(fleet.logs).toEqual([]);
  expect(await handle.timeline()).toMatch(/started again +by a message on/);
});

inVirtualTime('signalWithStart during the last write begins the next run', async (fleet) => {
  const sent: unknown[][] = [];
  const inner = fleet.newStore();
  const send = (item: string) =>
    workflows.signalWithStart('digest', { id: 'ann', input: '', signal: 'event', payload: item, eventId: item });
  const store = storeWith(inner, {
    async write(key, write) {
      if (write.change.status === 'completed') await send('late');
      return inner.write(key, write);
    },
  });
  const workflows = await fleet.worker([digest(fleet, sent)], { ...NO_SCANS, store });
  await send('a');
  await fleet.advanceBy(seconds(7));

  expect(sent).toEqual([['a'], ['late']]);
});

inVirtualTime('signals that the code never reads begin one run each, and are logged', async (fleet) => {
  const runs: string[] = [];
  const workflows = await fleet.worker([job('after-end', runs)], NO_SCANS);
  for (const input of ['a', 'b']) await workflows.signalWithStart('job', { id: '1', input, signal: 'unread' });
  await fleet.advanceBy(seconds(1));

  expect(runs).toEqual(['a 1', 'b 1']);
  const logsOfRun = ['workflow ended with signals that it did not read', expect.stringContaining('dead')];
  expect(fleet.logs).toHaveLength(4);
  expect(fleet.logs).toEqual(expect.arrayContaining(logsOfRun));
});

inVirtualTime('children reuse an id, and a retried workflow still recognizes its start', async (fleet) => {
  const runs: string[] = [];
  const parent = define('parent', async (flow) => [
    await flow.child('job', 'one', { id: 'shared' }),
    await flow.child('job', 'two', { id: 'shared' }),
    await (await flow.startChild('job', 'three', { id: 'shared' })).result(),
  ]);
  const workflows = await fleet.worker([parent, job('after-end', runs)], NO_SCANS);
  const handle = await workflows.start(parent, { id: '1', input: null });
  const start = () => workflows.start('job', { id: 'other', input: 'bad', eventId: 'only' });
  await fleet.advanceBy(seconds(1));
  const failed = await start();
  await fleet.advanceBy(200);
  await failed.retry();
  await fleet.advanceBy(200);
  await start();
  await fleet.advanceBy(200);

  expect((await handle.describe())?.result).toEqual(['one', 'two', 'three']);
  expect(runs).toEqual(['one 1', 'two 1', 'three 1', 'bad 1']);
});
