// A caller passes a class instance, whose getters the schema can read but the store cannot keep.
import { randomUUID } from 'node:crypto';
import { minutes } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { defineWorkflow } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';

class Check {
  readonly score: number;

  constructor(score: number) {
    this.score = score;
  }

  get isFraud(): boolean {
    return this.score > 80;
  }
}

const ROUTES = ['input', 'signal', 'update'] as const;

/** Sends a value that `schema` checks, and returns what the workflow's code has received. */
async function send(route: (typeof ROUTES)[number], schema: z.ZodType, value: unknown): Promise<unknown> {
  let received: unknown;
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: route === 'input' ? schema : z.null(),
    signals: { checked: schema },
    updates: { check: { input: schema, result: z.null() } },
    async run(flow, input) {
      flow.onUpdate('check', (given) => {
        received = given;
        return null;
      });
      received ??= input;
      received = await flow.signal('checked');
    },
  });
  const test = await testWorkflow([order]);
  onTestFinished(() => test.close());
  await test.start(order, { id: 'A', input: route === 'input' ? value : null });
  if (route === 'signal') await test.signal(order, 'A', 'checked', value);
  if (route === 'update') await test.update(order, 'A', 'check', value);
  await test.advanceBy(minutes(1));
  return received;
}

describe.each(ROUTES)('an instance that is sent as %s', (route) => {
  it.each([
    { name: 'is optional', isFraud: z.boolean().optional() },
    { name: 'has a default', isFraud: z.boolean().default(false) },
  ])('is rejected if its getter supplies a field that $name', async ({ isFraud }) => {
    const schema = z.object({ checks: z.array(z.object({ score: z.number(), isFraud })) });

    await expect(send(route, schema, { checks: [{ score: 1 }, new Check(99)] })).rejects.toMatchObject({
      code: 'WORKFLOW_VALUE_INVALID',
      message: expect.stringContaining('.checks.1.isFraud is a getter'),
    });
  });

  it('arrives if the schema does not declare its getter', async () => {
    const schema = z.object({ score: z.number(), requestId: z.string().default(randomUUID) });

    expect(await send(route, schema, new Check(99))).toEqual({ score: 99, requestId: expect.any(String) });
  });

  it('arrives if the schema computes the same field', async () => {
    const schema = z.object({ score: z.number() }).transform(({ score }) => ({ isFraud: score > 80 }));

    expect(await send(route, schema, new Check(99))).toEqual({ isFraud: true });
  });

  it('keeps its getter if the schema creates the instance again', async () => {
    const schema = z.object({ score: z.number() }).transform(({ score }) => new Check(score));

    expect(await send(route, schema, new Check(99))).toHaveProperty('isFraud', true);
  });
});
