// The `redact` option of a worker, applied to the errors of workflow events.
import { inspect } from 'node:util';
import { minutes } from 'pulsework';
import { Workflows, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { World } from '../../support/fixtures/runtime-world.js';

const EVENTS = 'pulsework-workflow-login';
const token = z.string().refine((value) => value === 'valid', { error: ({ input }) => `${String(input)} has expired` });
const login = defineWorkflow({
  name: 'login',
  version: 1,
  input: token,
  signals: { renewed: token },
  async run(flow) {
    await flow.step(
      'check',
      () => {
        throw new Error('hunter2 was revoked');
      },
      { redelivery: { maxDeliveries: 2 } },
    );
  },
});

async function startWorker() {
  const world = new World();
  onTestFinished(() => world.end());
  const runtime = await world.start({ handlers: [], telemetry: undefined });
  const store = memoryWorkflowStore();
  const workflows = await Workflows.start({ runtime, store, definitions: [login], redact: [/hunter2/] });
  return { world, workflows };
}

it.each([
  { kind: 'start', input: 'hunter2' },
  { kind: 'signal', name: 'renewed', eventId: 'e', payload: 'hunter2' },
])('"redact" removes secrets from the dead letter reason and the log of an invalid $kind event', async (event) => {
  const { world } = await startWorker();
  await world.publish(EVENTS, { v: 1, id: 'a', ...event }, { key: 'a' });
  await world.clock.advanceBy(minutes(1));
  const properties = (await world.deadLetters(EVENTS, 'pulsework-workflows')).map((letter) => letter.properties);

  expect(properties).toMatchObject([{ 'pulsework-reason': expect.stringContaining('[redacted] has expired') }]);
  const shown = inspect([properties, world.log], { depth: null, maxArrayLength: null });
  expect(inspect(world.log, { depth: null })).toContain('[redacted] has expired');
  expect(shown).not.toContain('hunter2');
});

it('"redact" removes secrets from the errors in progress events', async () => {
  const { world, workflows } = await startWorker();
  const streams = [workflows.events(), workflows.handle(login, 'a').events()];
  const collected = streams.map(async (stream) => {
    const events: unknown[] = [];
    for await (const event of stream) {
      events.push(event);
      if (event.kind === 'ended') break;
    }
    return inspect(events, { depth: null });
  });
  await workflows.start(login, { id: 'a', input: 'valid' });
  await world.clock.advanceBy(minutes(1));

  for (const text of await Promise.all(collected)) {
    expect(text).toContain('[redacted] was revoked');
    expect(text).not.toContain('hunter2');
  }
});
