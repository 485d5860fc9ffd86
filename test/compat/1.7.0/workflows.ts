// The workflows of `worker.ts`, which use the features of release ee226efd. Do not adapt them to later releases.
import { setTimeout as sleep } from 'node:timers/promises';
import { hours, poison, retryAfter, topic } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { defineWorkflow } from 'pulsework/workflow';
import { z } from 'zod';
import { writing } from '../1.5.0/workflows.js';

export const LEASE_MS = 2_000;
/** What the steps and compensations did in this process. */
export const effects: string[] = [];

const plain = { version: 1, input: z.null() };

/** Its first attempt times out in a stall beyond the lease, which uses no attempt, and leaves a late result. */
const seating = defineWorkflow({
  ...plain,
  name: 'seating',
  run: (flow) =>
    flow.step(
      'book',
      async ({ attempt }) => {
        effects.push(`book in attempt ${attempt}`);
        if (!writing) return poison('sold out');
        if (attempt > 1) return retryAfter(hours(1));
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2 * LEASE_MS);
        await sleep(100);
        return 'seat 7';
      },
      {
        timeoutMs: LEASE_MS,
        redelivery: { maxDeliveries: 2 },
        compensate: (seat) => void effects.push(`release ${seat}`),
      },
    ),
});

/** The bytes in its step's error are stored after redaction. */
const upload = defineWorkflow({
  ...plain,
  name: 'upload',
  async run(flow) {
    const thrown = Object.assign(new Error('rejected'), { body: Buffer.from('the key sk_12345 has expired') });
    const error: unknown = await flow
      .step('send', () => Promise.reject(thrown), { redelivery: { maxDeliveries: 1 } })
      .catch((caught: unknown) => caught);
    await flow.sleep('wait', 60_000);
    return Buffer.from((error as { cause: { body: Uint8Array } }).cause.body).toString();
  },
});

const recordNamed = (name: string) => ({ type: 'record', name, fields: [{ name: 'cents', type: 'int' }] });
const entry = z.object({ event: z.object({ $type: z.string(), cents: z.number() }) });
const fields = [{ name: 'event', type: [recordNamed('Credited'), recordNamed('Debited')] }];
const codec = avroCodec(JSON.stringify({ type: 'record', name: 'Entry', namespace: 'bank', fields }), {
  namedUnions: true,
});
export const entries = topic('entries', { payload: entry, codec });

/** Its stored input names the branch of an Avro union, which it publishes in the next process. */
const posting = defineWorkflow({
  name: 'posting',
  version: 1,
  input: entry,
  async run(flow, input) {
    await flow.sleep('wait', 60_000);
    await flow.publish(entries, input);
  },
});

export const definitions = [seating, upload, posting];
