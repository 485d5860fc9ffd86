// A trigger's topic and its workflow may share a schema that transforms values.
import { topic } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { defineWorkflow, signalOn, startOn } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';

const cents = z.number().transform((euros) => euros * 100);

/** One message starts and signals the workflow, whose result has both values. */
async function deliver(sent: unknown, topicSchema: z.ZodType, schema = topicSchema, map?: () => unknown) {
  const payments = topic('payments', { payload: topicSchema });
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: schema,
    signals: { paid: schema },
    triggers: [
      startOn(payments, { id: () => 'a', input: map }),
      signalOn(payments, { signal: 'paid', id: () => 'a', payload: map }),
    ],
    run: async (flow, input) => [input, await flow.signal('paid')],
  });
  const test = await testWorkflow(job);
  onTestFinished(() => test.close());
  await Promise.all([test.runtime.publisher(topic('payments')).publish(sent), test.advanceBy(1_000)]);
  return test.describe(job, 'a');
}

it.each<[string, z.ZodType, unknown, unknown]>([
  ['scales a number', cents, 5, 500],
  ['changes the type', z.string().transform(Number), '5', 5],
  ['creates a date', z.number().transform((ms) => new Date(ms).toISOString()), 0, '1970-01-01T00:00:00.000Z'],
  ['scales its default', cents.prefault(2), undefined, 200],
  ['is asynchronous', z.number().transform(async (euros) => euros * 100), 5, 500],
])('a shared schema that %s applies once', async (_title, value, sent, expected) => {
  const record = await deliver({ value: sent }, z.object({ value }));
  expect(record?.result).toEqual([{ value: expected }, { value: expected }]);
});

it("the workflow's own schema parses the output of the topic's schema", async () => {
  const withFee = z.number().transform((amount) => amount + 1);
  expect((await deliver(5, cents, withFee))?.result).toEqual([501, 501]);
});

it("a shared schema parses the result of a trigger's function", async () => {
  expect((await deliver(5, cents, cents, () => 7))?.result).toEqual([700, 700]);
});

it('the stored input has the defaults that the trigger saw, and no unknown fields', async () => {
  const schema = z.object({ amount: cents, currency: z.string().default('EUR') });
  expect((await deliver({ amount: 5, card: '4242' }, schema))?.input).toEqual({ amount: 5, currency: 'EUR' });
});

it('the stored input is the output of a schema that can run twice', async () => {
  expect((await deliver(' a ', z.string().trim()))?.input).toBe('a');
});
