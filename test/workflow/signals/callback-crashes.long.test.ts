// Events by key and batches, with a crash after each broker and store call.
import { hours, seconds, topic } from 'pulsework';
import { workflowCrashes } from 'pulsework/testing';
import { defineWorkflow, resolveOn } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';

const events = topic('events', { payload: z.number() });

const job = defineWorkflow({
  name: 'job',
  version: 1,
  input: z.null(),
  triggers: [resolveOn(events, { callback: 'reply', key: () => 'k' })],
  async run(flow) {
    const next = async () => (await flow.callback('reply', { key: 'k', timeoutMs: hours(3) })).result;
    await flow.publish(events, 1, { key: 'k' });
    await flow.sleep('early', seconds(1));
    const first = await next();
    const [second] = await flow.all([next(), flow.publish(events, 2, { key: 'k' })]);
    const received = [first, second, ...(await flow.collect('item', { maxItems: 2 })).toSorted()];
    if (String(received) !== '1,2,3,4') throw flow.failure(String(received));
  },
});

it('each event answers one callback, and each signal is collected once', { timeout: 240_000 }, async () => {
  const scenario = () => ({
    definitions: [job],
    // Only a scan finds the outgoing message that a crashed worker had taken.
    lastsMs: hours(1.1),
    events: [
      { afterMs: 0, workflow: job, id: 'a', start: null },
      ...[3, 4].map((payload) => ({ afterMs: payload * 1_000, workflow: job, id: 'a', signal: 'item', payload })),
    ],
  });
  let runs = 0;
  for await (const { run } of workflowCrashes(scenario, { faults: ['process-gone-done'] })) {
    runs += 1;
    const { cut, hit, violations, workflows } = run;
    const [{ status, error, waits } = {}] = workflows;
    expect([violations, status], JSON.stringify({ cut, hit, error: error?.message, waits })).toEqual([[], 'completed']);
  }
  expect(runs).toBeGreaterThan(50);
});
