// A worker names the fields that a schema drops or looks up.
import { topic } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow, type WorkflowOptions } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';

type Run = (flow: ExtendedFlow) => Promise<unknown>;

/** Starts run `a`, and publishes the same value for `a` and `b`. */
async function warnedFields(text: string, options: Partial<WorkflowOptions>, sent: unknown, run?: Run) {
  const fields: unknown[] = [];
  const ignore = () => undefined;
  const warn = (message: string, about?: Record<string, unknown>) => {
    if (message.includes(text)) fields.push(about?.['field']);
  };
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.unknown(),
    ...options,
    run: async (flow) => run?.(flow),
  });
  const test = await testWorkflow(job, { logger: { debug: ignore, info: ignore, warn, error: ignore } });
  onTestFinished(() => test.close());
  await test.start('job', { id: 'a', input: sent });
  for (const key of ['a', 'b']) {
    await Promise.all([test.runtime.publisher(topic('orders')).publish(sent, { key }), test.advanceBy(100)]);
  }
  await test.result('job', 'a');
  return fields;
}

const Named = z.object({ name: z.string() });

it.each<[string, z.ZodType, unknown, string[]]>([
  [
    'in the items of a list',
    z.object({ lines: z.array(Named) }),
    {
      lines: [
        { name: 'a', fee: 1 },
        { name: 'b', fee: 2 },
      ],
    },
    ['lines.fee'],
  ],
  ['beside a renamed one', Named.transform(({ name }) => ({ title: name })), { name: 'a', fee: 1 }, ['fee']],
  ['nowhere in a loose object', Named.loose().extend({ n: z.number().default(0) }), { name: 'a', fee: 1 }, []],
  ['nowhere in a converted date', z.date().transform((date) => ({ ms: date.getTime() })), new Date(5), []],
])('a dropped field is found %s', async (_, input, sent, expected) => {
  expect(await warnedFields('drops a field', { input }, sent)).toEqual(expected);
});

const tenant = { hook: 'https://example.com/acme/made-up', retries: 3 };
const lookingUp = (find: (name: string) => unknown) => z.object({ name: z.string().transform(find) });

it.each<[string, z.ZodType, string[]]>([
  ['a constant', lookingUp(() => tenant), ['name.hook']],
  ['the copy of a constant', lookingUp(() => ({ ...tenant })), ['name.hook']],
  ['a string in place of a name', lookingUp(() => tenant.hook), ['name']],
  ['a string beside a name', Named.transform((input) => ({ ...input, hook: tenant.hook })), ['hook']],
  ['a default', Named.extend({ currency: z.string().default('EUR') }), []],
  ['the name in capitals', lookingUp((name) => name.toUpperCase()), []],
])('the warnings of recorded strings, for a schema that returns %s', async (_, input, expected) => {
  expect(await warnedFields('may hold a secret', { input }, { name: 'acme' })).toEqual(expected);
});
