// A handler of its table's topic waits until the table has the message.
import { expect, it } from 'vitest';
import { z } from 'zod';
import { defineHandler, seconds, success, table, topic } from '../../../../../src/index.js';
import { testRuntime, type TestRuntime } from '../../../../../src/testing.js';

/** The table needs a second for each value. @returns what it has for the key of each message, and when. */
async function seenBy(source: string, partitions: Record<string, number>, keys: readonly string[]) {
  const slow = z.number().refine(() => new Promise((resolve) => kit.clock.setTimer(seconds(1), () => resolve(true))));
  const prices = table(topic('prices', { payload: slow }));
  const seen: string[] = [];
  const handler = defineHandler({
    ...{ name: 'watch', source, subscription: 'watch', tables: [prices] },
    handle: ({ key }) => (seen.push(`${prices.get(key!)} after ${kit.clock.now() - startMs} ms`), success()),
  });
  await using kit: TestRuntime = await testRuntime({ handlers: [handler], partitions });
  const startMs = kit.clock.now();
  for (const [index, key] of keys.entries()) await kit.publish(source, index + 1, { key });
  await kit.advanceBy(seconds(20));
  return seen;
}

it.each([
  ['a plain', {}],
  ['a partitioned', { prices: 2 }],
])('a handler runs as soon as the table of %s topic has its message', async (_, counts) => {
  expect(await seenBy('prices', counts, ['tea', 'tea'])).toEqual(['1 after 1000 ms', '2 after 2000 ms']);
});

it("a handler of a topic whose name begins like the table's does not wait", async () => {
  expect(await seenBy('prices-eu', {}, ['tea'])).toEqual(['undefined after 0 ms']);
});
