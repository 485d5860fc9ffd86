// Plugins that wrap workflow steps.
import { AsyncLocalStorage } from 'node:async_hooks';
import { defineHandler, poison, success, type Plugin } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';

it("a plugin restores the tenant's context in steps and compensations, also after a crash", async () => {
  const tenant = new AsyncLocalStorage<string | undefined>();
  const seen: string[] = [];
  const note = (what: string): void => void seen.push(`${what} ${tenant.getStore()}`);
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    async run(flow) {
      await flow.step('charge', () => note('charge'), { compensate: () => note('refund') });
      await flow.signal('go');
      await flow.step('ship', () => (note('ship'), poison('closed')));
    },
  });
  const tenants: Plugin = { name: 'tenants', aroundStep: (step, next) => tenant.run(step.attributes['tenant'], next) };
  await using test = await testWorkflow(order, { plugins: [tenants] });
  for (const id of ['a', 'b']) await test.start(order, { id, input: null, attributes: { tenant: id } });
  test.kill();
  await test.restart();
  await test.signal(order, 'b', 'go');
  await expect(test.result(order, 'b')).rejects.toThrow('closed');
  expect(seen).toEqual(['charge a', 'charge b', 'ship b', 'refund b']);
  tenant.disable();
});

const double = defineWorkflow({
  name: 'double',
  version: 1,
  input: z.bigint(),
  run: (flow, value) => flow.step('double', () => 2n * value, { redelivery: { maxDeliveries: 2 } }),
});

it('aroundStep plugins nest in their declared order, and a step is retried when a plugin throws', async () => {
  const calls: unknown[] = [];
  const inner: Plugin = {
    name: 'inner',
    after: ['outer'],
    aroundStep: ({ attempt }, next) => (attempt === 1 ? Promise.reject(new Error('not yet')) : next()),
  };
  const outer: Plugin = {
    name: 'outer',
    async aroundStep({ workflow, name, isCompensation, attempt, workflowInput }, next) {
      const result = await next();
      calls.push({ ...workflow, step: name, isCompensation, attempt, workflowInput, result });
      return result;
    },
  };
  await using test = await testWorkflow(double, { plugins: [inner, outer] });
  await test.start(double, { id: 'a', input: 2n });
  expect(await test.result(double, 'a')).toBe(4n);
  expect(calls).toEqual([
    { name: 'double', id: 'a', step: 'double', isCompensation: false, attempt: 2, workflowInput: 2n, result: 4n },
  ]);
});

it('a step fails if an aroundStep plugin calls next() twice', async () => {
  const twice: Plugin = { name: 'twice', aroundStep: (_, next) => next().then(next) };
  await using test = await testWorkflow(double, { plugins: [twice] });
  await test.start(double, { id: 'a', input: 2n });
  await expect(test.result(double, 'a')).rejects.toThrow('next() of aroundStep was called twice');
});

it('startup fails if a plugin with aroundStep is registered on a single handler', async () => {
  const plugin: Plugin = { name: 'steps', aroundStep: (_, next) => next() };
  const handler = defineHandler({
    name: 'a',
    source: 'a',
    subscription: 'a',
    plugins: [plugin],
    handle: () => success(),
  });
  await expect(testWorkflow(double, { handlers: [handler] })).rejects.toThrow(
    'has aroundStep, which applies to the whole',
  );
});
