// The test kits answer every call, and report what a real worker would.
import { hours, minutes, topic } from 'pulsework';
import { testFleet, testRuntime, testWorkflow } from 'pulsework/testing';
import { Workflow, defineWorkflow, startOn, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { running } from '../stories/support/story.js';

const orders = topic('orders', { payload: z.string() });
const checkout = defineWorkflow({
  name: 'checkout',
  version: 1,
  input: z.string(),
  triggers: [startOn(orders, { id: ({ payload }) => payload })],
  updates: { echo: { input: z.number() } },
  async run(flow) {
    flow.query('items', () => 3);
    flow.onUpdate('echo', (input) => input);
    return (await flow.signal('paid', { timeoutMs: minutes(1) })) ?? 'unpaid';
  },
});
const START = { id: 'a', input: 'a' };

// Each kit waits a real second before it advances its clock for a stalled call.
it.concurrent.each([
  ['testWorkflow', () => testWorkflow(checkout)],
  ['testRuntime', () => testRuntime(running(checkout))],
])('a handle of %s answers a query, an update and a result that needs time', async (_, startKit) => {
  await using kit = await startKit();
  const startMs = kit.clock.now();
  const handle = await kit.workflows.start(checkout, START);
  await kit.settled();
  expect([await handle.query('items'), await handle.update('echo', 7), kit.clock.now()]).toEqual([3, 7, startMs]);
  expect(await handle.result()).toBe('unpaid');
});

describe('testWorkflow', () => {
  it('lists a rejected trigger message among the dead letters', async () => {
    await using test = await testWorkflow(checkout);
    await test.broker.publish('orders', { payload: Buffer.from('7'), properties: {} });
    await test.settled();
    expect(await test.deadLetters(checkout)).toEqual([expect.stringContaining('string')]);
  });

  it('lets no signal time out in a restart without a crash', async () => {
    await using test = await testWorkflow(checkout);
    await test.start(checkout, START);
    await test.restart();
    await test.signal(checkout, 'a', 'paid', 'card');
    expect(await test.result(checkout, 'a')).toBe('card');
  });

  it('validates the input of a stubbed remote step, and publishes no request', async () => {
    const charges = topic('charges', { payload: z.number().positive() });
    const pay = defineWorkflow({
      name: 'pay',
      version: 1,
      input: z.number(),
      run: (flow, input) => flow.step('charge', { topic: charges, input }),
    });
    await using test = await testWorkflow(pay, { steps: { charge: () => 'paid' } });
    for (const input of [5, -5]) await test.start(pay, { id: String(input), input });
    expect(await test.result(pay, '5')).toBe('paid');
    await expect(test.result(pay, '-5')).rejects.toThrow(
      /is blocked.*step "charge" was rejected.*does not match its schema/,
    );
    expect([test.steps, await test.published(charges)]).toEqual([['charge'], []]);
  });
});

describe('a non-deterministic call while a workflow class is constructed', () => {
  class Stopwatch {
    startMs = Date.now();
  }
  class Sleeper {
    run(flow: ExtendedFlow) {
      return flow.sleep('wait', hours(1));
    }
  }
  class Numbered extends Sleeper {
    reference = Math.random();
  }
  const options = { version: 1, input: z.string() };
  @Workflow('own', options)
  class OwnField extends Sleeper {
    created = new Date();
  }
  @Workflow('inherited', options)
  class InheritedField extends Numbered {}
  @Workflow('service', options)
  class WithService extends Sleeper {
    stopwatch = new Stopwatch();
  }

  it.each([
    ['its own field', 'blocked', OwnField],
    ['an inherited field', 'blocked', InheritedField],
    ['the constructor of a service', 'running', WithService],
  ])('in %s leaves a tested workflow %s', async (_, status, workflow) => {
    await using test = await testWorkflow(workflow);
    await test.start(workflow, START);
    expect(await test.describe(workflow, 'a')).toMatchObject({ status });
  });

  it('blocks the runs of a worker too, until the field is set in run()', async () => {
    @Workflow('own', options)
    class Corrected extends Sleeper {
      created: Date | undefined;
      override run(flow: ExtendedFlow) {
        this.created = new Date();
        return super.run(flow);
      }
    }
    await using fleet = await testFleet(running(OwnField), { workers: 1 });
    await fleet.workflows.start(OwnField, START);
    await fleet.settled();
    expect(await fleet.workflows.describe('own', 'a')).toMatchObject({
      status: 'blocked',
      error: {
        message: expect.stringMatching(
          /new Date\(\) \(kit-fidelity\.test\.ts:\d+\).*set the field in run\(\)/,
        ) as string,
      },
    });

    await fleet.deploy(running(Corrected));
    await fleet.advanceBy(hours(2));
    expect(await fleet.workflows.describe('own', 'a')).toMatchObject({ status: 'completed' });
  });
});
