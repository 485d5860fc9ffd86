// A schema returns the same class instance each time. The history records a value, and leaves out a service.
import { minutes } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../../stories/support/story.js';

class Rate {
  readonly percent: number;

  constructor(percent: number) {
    this.percent = percent;
  }
}

class SerializableRate extends Rate {
  toJSON(): number {
    return this.percent;
  }
}

function release(rate: Rate) {
  const invoice = defineWorkflow({
    name: 'invoice',
    version: 1,
    input: z.string().transform(() => rate),
    run: (flow, { percent }) => flow.sleep('review', minutes(5)).then(() => percent),
  });
  return running(invoice);
}

it.each([
  { name: 'with `toJSON` blocks the run', Class: SerializableRate, status: 'blocked' },
  { name: 'without `toJSON` lets the run complete', Class: Rate, status: 'completed' },
])('a deploy that changes a shared instance $name', async ({ Class, status }) => {
  const fleet = await startFleet(release(new Class(19)), { workers: 1 });
  await fleet.workflows.start('invoice', { id: 'a', input: 'standard' });
  await fleet.advanceBy(minutes(1));

  await fleet.deploy(release(new Class(20)));
  await fleet.advanceBy(minutes(10));

  expect((await fleet.workflows.describe('invoice', 'a'))?.status).toBe(status);
});
