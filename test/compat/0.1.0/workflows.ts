// The workflows of `service.ts`, written against release 76e3c06c. Do not adapt them to later releases.
import { setTimeout as sleep } from 'node:timers/promises';
import { hours, minutes, poison, retryAfter, topic } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { defineWorkflow, scheduledTime, signalOn, startOn, type RunningStep } from 'pulsework/workflow';
import { z } from 'zod';
import { listedPatches } from '../listed-patches.js';

export const writing = process.argv[2] === 'write';

/** Every run of a handler, step or compensation in this process. */
export const runs: string[] = [];
export function ran(name: string): string {
  runs.push(name);
  return name;
}

/** Idempotency keys end in a random seed, so steps check that the key is the one that the first process used. */
const sameKey = ({ idempotencyKey, progress }: RunningStep) =>
  progress === idempotencyKey ? 'the same key' : 'another key';

const Entry = z.object({ text: z.string(), cents: z.bigint() });
export const entries = topic('entries', { payload: Entry, codec: avroCodec(Entry, { name: 'shop.Entry' }) });
export const output = topic('output', {
  payload: Entry,
  codec: avroCodec(Entry, { name: 'shop.Entry' }),
  producer: { compression: 'lz4', keyHash: 'murmur3' },
});
export const placed = topic<string>('placed');
export const paid = topic<string>('paid');

const child = defineWorkflow({
  name: 'child',
  version: 1,
  input: z.string(),
  async run(flow, input) {
    await flow.sleep('wait', hours(1));
    return `child of ${input}`;
  },
});

/** The input selects the point at which the workflow is waiting when the first process dies. */
export const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.string(),
  triggers: [
    startOn(placed, { id: ({ payload }) => payload }),
    signalOn(paid, { signal: 'go', id: ({ payload }) => payload }),
  ],
  ...listedPatches({ current: ['first-change'] }),
  async run(flow, kind): Promise<string> {
    if (kind === 'continuing') return flow.continueAsNew('sleeping');
    const uuid = flow.uuid();
    const reserved = await flow.step(
      'reserve',
      () => {
        ran(`reserve ${flow.id}`);
        return { uuid, at: new Date(1_000), stock: new Map([['tea', 2n ** 60n]]), tags: new Set([Buffer.from('a')]) };
      },
      { compensate: ({ at }) => void ran(`undo reserve ${flow.id} at ${at.getTime()}`) },
    );
    flow.setAttributes({ stage: 'reserved' });
    let value: unknown = `${reserved.stock.get('tea')} ${[...reserved.tags].join()} ${flow.patched('first-change')}`;
    if (kind === 'sleeping') await flow.sleep('wait', hours(1));
    if (['signalled', 'cancelled', 'triggered'].includes(kind)) value = await flow.signal('go');
    if (kind === 'timing-out') value = await flow.signal('go', { timeoutMs: hours(1) });
    if (kind === 'racing') value = (await flow.race({ go: flow.signal('go'), late: flow.sleep('w', hours(1)) })).winner;
    if (kind === 'parent') value = await flow.child(child, kind);
    if (kind === 'remote') value = await flow.step('pack', { topic: 'packing', input: 'box', result: z.string() });
    if (kind === 'publishing') await flow.publish(output, { text: 'from a workflow', cents: 2n ** 60n });
    if (kind === 'failed') await flow.step('ship', () => (writing ? poison('closed') : ran(`ship ${flow.id}`)));
    if (kind === 'retrying' || kind === 'running') {
      value = await flow.step('ship', async (step) => {
        const name = ran(`ship ${flow.id} attempt ${step.attempt} with ${sameKey(step)}`);
        step.heartbeat(step.idempotencyKey);
        if (writing && kind === 'running') await sleep(hours(1));
        return writing ? retryAfter(hours(1)) : name;
      });
    }
    return reserved.uuid === uuid ? String(value) : 'flow.uuid() changed in the replay';
  },
});

let checks = 0;

/** Fails in its first run. A retry or fork reuses `charge`, and is asleep when the first process dies. */
export const rerun = defineWorkflow({
  name: 'rerun',
  version: 1,
  input: z.null(),
  async run(flow) {
    const charged = await flow.step('charge', () => ran(`charge ${flow.id}`));
    await flow.step('check', () => (writing && checks++ === 0 ? poison('closed') : 'open'));
    await flow.sleep('wait', hours(1));
    return `${charged}, ${await flow.step('ship', () => ran(`ship ${flow.id}`))}`;
  },
});

export const fund = defineWorkflow({
  name: 'fund',
  version: 1,
  input: z.number(),
  updates: { pledge: { input: z.number(), result: z.number() } },
  async run(flow, goal) {
    let total = 0;
    flow.onUpdate(
      'pledge',
      async (amount) => {
        if (amount === 4) await flow.sleep('review', hours(1));
        await flow.step('book', () => ran(`pledge ${amount}`));
        total += amount;
        return amount * 10;
      },
      { validate: (amount) => amount > 0 },
    );
    await flow.condition('funded', () => total >= goal);
    return total;
  },
});

/** The input is a tenant. Each tenant runs one export at a time, and the others wait in the limiter's queue. */
export const exporting = defineWorkflow({
  name: 'export',
  version: 1,
  input: z.string(),
  limits: {
    concurrency: 5,
    rate: { limit: 10, perMs: minutes(1) },
    perKey: { key: (tenant) => tenant, concurrency: 1 },
  },
  async run(flow) {
    await flow.step('export', () => ran(`export ${flow.id}`));
    return flow.signal('done');
  },
});

export const report = defineWorkflow({
  name: 'report',
  version: 1,
  input: z.date(),
  run: (flow, since) => flow.step('send', () => `${since.getTime()} to ${scheduledTime(flow)?.toISOString()}`),
});

export const definitions = [order, child, rerun, fund, exporting, report];
