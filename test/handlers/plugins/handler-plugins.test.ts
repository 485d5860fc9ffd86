// Plugins that are attached to one class, method or handler.
import { defineHandler, success, type Outcome, type Plugin } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { testRuntime } from 'pulsework/testing';
import { expect, it } from 'vitest';

const other = { name: 'other', source: 'invoices', subscription: 'other', handle: () => success() };

it('runtime, class and method plugins nest in that order, and each starts and closes once', async () => {
  const events: string[] = [];
  const plugin = (name: string, after: string[] = []): Plugin => ({
    name,
    after,
    aroundHandler(_, next) {
      events.push(name);
      return next();
    },
    onStart: () => void events.push(name),
    onSettled: () => void events.push(`${name} settled`),
    onClose: () => void events.push(name),
  });
  @Handler({ subscription: 'billing', plugins: [plugin('class', ['runtime'])] })
  class Billing {
    @Subscribe('orders', { plugins: [plugin('method')] })
    charge(): Outcome {
      return success();
    }
    @Subscribe('refunds')
    refund(): Outcome {
      return success();
    }
  }
  const kit = await testRuntime({ handlers: [Billing, defineHandler(other)], plugins: [plugin('runtime')] });
  expect(events.splice(0)).toEqual(['runtime', 'class', 'method']);

  const expected = { orders: ['runtime', 'class', 'method'], refunds: ['runtime', 'class'], invoices: ['runtime'] };
  for (const [topic, names] of Object.entries(expected)) {
    await kit.publish(topic, {});
    await kit.settled();
    expect(events.splice(0)).toEqual([...names, ...names.map((name) => `${name} settled`)]);
  }

  await kit.close();
  expect(events).toEqual(['method', 'class', 'runtime']);
});

it.each([
  [{}, '"plugins" must be an array'],
  [[null], '"plugins" must contain plugin objects, item 0'],
  [[{ name: 'a', after: ['b'] }], 'plugin "a" must run after "b"'],
  [[{ name: 'a', aroundPublish: () => undefined }], 'plugin "a" has aroundPublish'],
  [[{ name: 'a', onCreate: () => undefined }], 'plugin "a" has onCreate'],
  [[{ name: 'a', onWorkflowStatus: () => undefined }], 'plugin "a" has onWorkflowStatus'],
])('a handler rejects the plugins %j', async (plugins, problem) => {
  await expect(testRuntime([defineHandler({ ...other, plugins: plugins as never })])).rejects.toThrow(
    `handler "other": ${problem}`,
  );
});
