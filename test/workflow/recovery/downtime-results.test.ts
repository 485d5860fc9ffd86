// Results after downtime that users rely on. A rule that catches up on events in the order of their times breaks them.
import { minutes, topic } from 'pulsework';
import { defineWorkflow, signalOn, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../../stories/support/story.js';

/** @param mail a step that returns the minute in which it ran */
type Code = (flow: ExtendedFlow, mail: () => Promise<number>) => Promise<unknown>;

const nudges = topic<string>('nudges');

async function fleetWith(code: Code, options: { readonly timeoutMs?: number; readonly graceMs?: number } = {}) {
  const minute = (): number => Math.round((fleet.clock.now() - zeroMs) / minutes(1));
  const mailed: number[] = [];
  const workflow = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    ...options,
    updates: { double: { input: z.number(), result: z.number() } },
    triggers: [signalOn(nudges, { signal: 'go', id: ({ payload }) => payload })],
    run: (flow) => code(flow as ExtendedFlow, () => flow.step('mail', () => mailed[mailed.push(minute()) - 1]!)),
  });
  const fleet = await startFleet({ ...running(workflow), status: false }, { workers: 1 });
  const api = await fleet.connectClient([workflow]);
  const zeroMs = fleet.clock.now();
  const at = (wanted: number) => fleet.advanceBy(zeroMs + minutes(wanted) - fleet.clock.now());
  return {
    fleet,
    mailed,
    at,
    order: api.handle(workflow, 'o'),
    start: () => api.start(workflow, { id: 'o', input: null }),
    outcomeAt: async (wanted: number) => {
      await at(wanted);
      const record = await api.describe(workflow, 'o');
      return record?.status === 'completed' ? record.result : record?.status;
    },
  };
}

describe('the workers are down from minute 2 to 30, and "go" is sent in minute 5', () => {
  async function afterDowntime(...args: Parameters<typeof fleetWith>) {
    const world = await fleetWith(...args);
    await world.start();
    await world.at(2);
    await world.fleet.scale(0);
    await world.at(5);
    await world.order.signal('go', true);
    await world.at(30);
    await world.fleet.scale(1);
    return world;
  }

  it('a sleep between two steps keeps its length', async () => {
    const { mailed, at } = await afterDowntime(async (flow, mail) => {
      await flow.signal('go');
      await mail();
      await flow.sleep('gap', minutes(10));
      await mail();
    });
    await at(45);

    expect(mailed).toEqual([30, 40]);
  });

  it('a wait that begins beside a late step counts from that step', async () => {
    const { order, at, outcomeAt } = await afterDowntime(async (flow, mail) => {
      await flow.signal('go');
      return flow.all([flow.signal('reply', { timeoutMs: minutes(10) }), mail()]);
    });
    await at(38);
    await order.signal('reply', 'yes');

    expect(await outcomeAt(39)).toEqual(['yes', 30]);
  });

  it('a new scope has its whole timeout for a late step', async () => {
    const { outcomeAt } = await afterDowntime(async (flow, mail) => {
      await flow.signal('go');
      return flow.scope('mailing', mail, { timeoutMs: minutes(1) });
    });

    expect(await outcomeAt(32)).toBe(30);
  });

  it('flow.now() shows the delay, so a sleep until a fixed time ends at that time', async () => {
    const { outcomeAt } = await afterDowntime(async (flow, mail) => {
      const dueMs = flow.now() + minutes(40);
      await flow.signal('go');
      await flow.sleep('until due', dueMs - flow.now());
      return mail();
    });

    expect(await outcomeAt(45)).toBe(40);
  });

  it('no step starts after the deadline of its scope', async () => {
    const { mailed, outcomeAt } = await afterDowntime((flow, mail) => {
      const bid = () => flow.sleep('last minute', minutes(9)).then(mail);
      return flow.scope('auction', bid, { timeoutMs: minutes(10) }).catch(() => 'closed');
    });

    expect([await outcomeAt(35), mailed]).toEqual(['closed', []]);
  });

  it('no step starts after the grace period of the workflow', async () => {
    const { mailed, outcomeAt } = await afterDowntime((flow, mail) => flow.signal('go').then(mail), {
      timeoutMs: minutes(10),
      graceMs: minutes(5),
    });

    expect([await outcomeAt(35), mailed]).toEqual(['cancelled', []]);
  });
});

it('a workflow that is started during downtime runs no step after its timeout', async () => {
  const { fleet, mailed, start, at, outcomeAt } = await fleetWith((_, mail) => mail(), { timeoutMs: minutes(5) });
  await fleet.scale(0);
  await start();
  await at(30);
  await fleet.scale(1);

  expect([await outcomeAt(35), mailed]).toEqual(['cancelled', []]);
});

it('a loop that drains its signals after a sleep reads all that were confirmed during downtime', async () => {
  const { fleet, order, start, at, outcomeAt } = await fleetWith(async (flow) => {
    await flow.sleep('gather', minutes(5));
    let count = 0;
    while (await flow.signal('go', { timeoutMs: 0 })) count += 1;
    return count;
  });
  await start();
  await at(2);
  await fleet.scale(0);
  for (const minute of [3, 8]) {
    await at(minute);
    await order.signal('go', true, { requireRunning: true });
  }
  await fleet.scale(1);

  expect(await outcomeAt(12)).toBe(2);
});

it('signals and updates are handled while a broker outage holds back a timeout', async () => {
  const { fleet, order, mailed, start, at } = await fleetWith(async (flow, mail) => {
    flow.onUpdate('double', (value) => Number(value) * 2);
    flow.onSignal('reply', async () => {
      await mail();
    });
    await flow.signal('go', { timeoutMs: minutes(3) });
  });
  await start();
  await at(2);
  fleet.isolateBroker();
  await at(5);
  await order.signal('reply', true);
  await at(7);

  expect([mailed, await order.update('double', 2)]).toEqual([[5], 4]);
});

it('a producer whose clock is behind shortens no sleep', async () => {
  const { fleet, start, at, outcomeAt } = await fleetWith(async (flow, mail) => {
    await flow.signal('go');
    await flow.sleep('cooling off', minutes(10));
    return mail();
  });
  await start();
  await at(10);
  // A Pulsar producer sets the publish time. The embedded broker reads it from the clock.
  const behind = vi.spyOn(fleet.clock, 'now').mockReturnValue(fleet.clock.now() - minutes(8));
  const published = fleet.broker.publish('nudges', { payload: Buffer.from('"o"'), properties: {} });
  behind.mockRestore();
  await fleet.run(published);

  expect(await outcomeAt(25)).toBe(20);
});
