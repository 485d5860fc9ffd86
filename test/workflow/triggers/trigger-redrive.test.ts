// Redriving the dead letter of a message that some of a subscription's triggers have already applied.
import { consoleLogger, seconds, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { DeadLetters } from 'pulsework/operations';
import { Workflows, defineWorkflow, memoryWorkflowStore, signalOn } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { listAll } from '../../support/fixtures/dead-letter-world.js';
import { World } from '../../support/fixtures/runtime-world.js';

const payments = topic('payments', { payload: z.object({ id: z.string(), note: z.string() }) });
const account = defineWorkflow({
  name: 'account',
  version: 1,
  input: z.null(),
  signals: { paid: z.string(), noted: z.string().max(5) },
  triggers: [
    signalOn(payments, {
      signal: 'paid',
      id: () => 'a',
      payload: ({ payload }) => payload.id,
      eventId: ({ payload }) => payload.id,
    }),
    signalOn(payments, { signal: 'noted', id: () => 'a', payload: ({ payload }) => payload.note }),
  ],
  run: async (flow) => [await flow.signal('paid'), await flow.signal('noted'), await flow.signal('paid')],
});

it.each(['handler', 'source'] as const)(
  'a redrive via %s does not repeat a stored signal that has an "eventId"',
  async (via) => {
    const world = new World();
    onTestFinished(() => world.end());
    const finish = async <T>(call: Promise<T>): Promise<T> =>
      (await Promise.all([call, world.clock.advanceBy(seconds(30))]))[0];
    // A redrive skips the dead letters of a store named "memory", which another process cannot reach.
    const options = { store: Object.assign(memoryWorkflowStore(), { name: 'shared' }), definitions: [account] };
    const workflows = await Workflows.start({
      ...options,
      runtime: await world.start({ handlers: [], telemetry: undefined }),
    });
    const handle = await workflows.start(account, { id: 'a', input: null });
    await finish(world.publish('payments', { id: 'p1', note: 'too long' }));
    expect(await handle.describe()).toMatchObject({ waits: [{ name: 'noted' }] });

    const letters = new DeadLetters({
      transport: embedded({ broker: world.broker }),
      workflows: options,
      logger: consoleLogger({ level: 'silent' }),
    });
    const ids = (await finish(listAll(letters))).map(({ id }) => id);
    expect(await finish(letters.redrive({ ids, via, payload: { id: 'p1', note: 'rent' } }))).toMatchObject({
      completed: 1,
    });
    await finish(world.publish('payments', { id: 'p2', note: 'gas' }));

    expect(await handle.describe()).toMatchObject({ status: 'completed', result: ['p1', 'rent', 'p2'] });
  },
);
