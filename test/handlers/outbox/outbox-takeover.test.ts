// The relays of the outbox and of workflows, when workers lose the broker but still reach the store.
import { topic } from 'pulsework';
import { Workflows, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { BrokerRoute } from '../../support/fakes/broker-route.js';
import { transportWith } from '../../support/fakes/transport-with.js';
import { worldWithOutbox } from '../../support/fixtures/outbox-world.js';

const receipts = topic('receipts');

async function threeWorkers() {
  const fixture = worldWithOutbox();
  const { world, outbox, add } = fixture;
  const routes = [0, 1, 2].map(() => new BrokerRoute(world.broker));
  const workers = [];
  for (const { transport } of routes) workers.push(await world.start({ handlers: [], outbox, transport }));
  add(receipts.message(0, { key: 'a' }));
  await world.clock.advanceBy(10);
  const takeovers = (): number => world.log.filter(({ message }) => message.includes('now relays')).length - 1;
  return { ...fixture, routes, workers, takeovers };
}

describe.each(['silent', 'refused'] as const)('when the route to the broker is %s', (kind) => {
  it.each([1, 2])('a healthy worker relays the outbox within 30 s, with %i of 3 cut off', async (count) => {
    const { world, add, numbers, routes, workers, takeovers } = await threeWorkers();
    for (const route of routes.slice(0, count)) route.cut(kind);
    add(receipts.message(1, { key: 'a' }), receipts.message(2, { key: 'a' }));
    await world.clock.advanceBy(30_000);

    expect(await numbers()).toEqual([0, 1, 2]);
    expect(workers[0]!.outboxHealth()).toMatchObject({
      role: 'failing',
      reason: expect.stringMatching(/cannot reach/),
    });
    expect(workers[0]!.stalls().map((stall) => stall.kind)).toContain('connection');
    for (const route of routes) route.heal();
    await world.clock.advanceBy(10_000);
    expect(workers[0]!.outboxHealth()).toMatchObject({ role: 'standby', reason: undefined });
    expect(takeovers()).toBe(1);
  });

  it('the lead does not move while all workers are cut off, and the backlog still shows', async () => {
    const { world, add, numbers, routes, workers, takeovers } = await threeWorkers();
    for (const route of routes) route.cut(kind);
    add(receipts.message(1, { key: 'a' }), receipts.message(2, { key: 'a' }));
    await world.clock.advanceBy(120_000);

    expect(takeovers()).toBe(0);
    expect(workers[0]!.outboxHealth()).toMatchObject({ waiting: 2, oldestMs: expect.any(Number) });
    routes[2]!.heal();
    await world.clock.advanceBy(7_000);
    expect(await numbers()).toEqual([0, 1, 2]);
    for (const route of routes) route.heal();
  });

  it("a healthy worker publishes a workflow's messages within 30 s", async () => {
    const { world, numbers, routes, workers } = await threeWorkers();
    const ship = defineWorkflow({
      name: 'ship',
      version: 1,
      input: z.number(),
      run: (flow, n) => flow.publish(topic('shipped'), n),
    });
    const options = { store: memoryWorkflowStore(), definitions: [ship] };
    const cutOff = await Workflows.start({ runtime: workers[0]!, ...options });
    await Workflows.start({ runtime: workers[1]!, ...options });
    routes[0]!.cut(kind);
    for (const n of [1, 2]) {
      await cutOff.start(ship, { id: String(n), input: n });
      await world.clock.advanceBy(30_000);
      expect(await numbers('shipped')).toContain(n);
    }
    routes[0]!.heal();
  });
});

it('a worker resumes the rows of the former leader although the broker needs 7 s to open a producer', async () => {
  const { world, outbox, add, numbers } = worldWithOutbox();
  add(receipts.message(1));
  const former = (await outbox.store.lead())!;
  await former.claim({ limit: 1, exceptTopics: [], nowMs: world.clock.now() });
  await former.end();
  const inner = new BrokerRoute(world.broker).transport;
  const transport = transportWith(inner, {
    async publisher(name, options) {
      await new Promise<void>((resolve) => void world.clock.setTimer(7_000, resolve));
      return inner.publisher(name, options);
    },
  });
  await world.start({ handlers: [], outbox, transport });
  await world.clock.advanceBy(60_000);

  expect(await numbers()).toEqual([1]);
});
