// A workflow does not pay for the slow parts of features that it does not use.
import { testWorkflow } from 'pulsework/testing';
import { Workflow, defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it, vi } from 'vitest';
import { z } from 'zod';

const options = { version: 1, input: z.null() };
const job = defineWorkflow({ name: 'job', ...options, run: async (flow) => (await flow.step('one', () => 1)) + 1 });

@Workflow('job', options)
class Job {
  async run(flow: ExtendedFlow) {
    return (await flow.step('one', () => 1)) + 1;
  }
}

it.each([
  ['function', job],
  ['class', Job],
] as const)('a %s that only awaits steps captures no stack trace', async (_, definition) => {
  await using test = await testWorkflow(definition, { determinismGuard: 'off' });
  using capture = vi.spyOn(Error, 'captureStackTrace');
  await test.start(job, { id: 'a', input: null });

  expect(await test.result(job, 'a')).toBe(2);
  expect(capture).not.toHaveBeenCalled();
});

const wrappersOf = <T extends object>(value: T): T[] => [{ ...value }, new Proxy(value, {}), Object.create(value) as T];

it('the abort signals that are created on first use can be read from a copy, a proxy and a derived object', async () => {
  const reader = defineWorkflow({
    name: 'job',
    ...options,
    run: async (flow) => [
      ...wrappersOf(flow).map(({ cancelled }) => cancelled.aborted),
      ...(await flow.step('read', (step) => wrappersOf(step).map(({ signal }) => signal.aborted))),
    ],
  });
  await using test = await testWorkflow(reader);
  await test.start(reader, { id: 'a', input: null });

  expect(await test.result(reader, 'a')).toEqual([false, false, false, false, false, false]);
});

it('a proxy that logs names and wraps methods leaves the abort signals intact', async () => {
  const lines: string[] = [];
  const traced = <T extends object>(value: T): T =>
    new Proxy(value, {
      get(target, name: string, receiver): unknown {
        lines.push(`read ${name}`);
        const member: unknown = Reflect.get(target, name, receiver);
        if (typeof member !== 'function') return member;
        return async (...args: unknown[]): Promise<unknown> => Reflect.apply(member, target, args);
      },
    });
  const reader = defineWorkflow({
    name: 'job',
    ...options,
    run: async (flow) => [
      traced(flow).cancelled.aborted,
      await flow.step('read', (step) => traced(step).signal.aborted),
    ],
  });
  await using test = await testWorkflow(reader);
  await test.start(reader, { id: 'a', input: null });

  expect(await test.result(reader, 'a')).toEqual([false, false]);
  expect(lines).toContain('read cancelled');
});
