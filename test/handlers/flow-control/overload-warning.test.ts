// A handler whose runs mostly time out warns that it may be overloading its dependency.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { defineHandler, minutes, success } from '../../../src/index.js';
import { World } from '../../support/fixtures/runtime-world.js';

const QUICK_MS = 900;
const TIMEOUT_MS = 1_000;
const LATE_MS = 1_100;

let world: World;
beforeEach(() => void (world = new World()));
afterEach(() => world.end());

/** Each letter is a run that ends late or quickly. */
it.for([
  { name: 'warns once each slot has timed out three times', runs: 'LLLLLL', warnings: 1 },
  { name: 'does not warn sooner', runs: 'LLLLL', warnings: 0 },
  { name: 'warns once although a few runs end in time', runs: 'LLLq'.repeat(6), warnings: 1 },
  { name: 'warns again after it has recovered', runs: `${'L'.repeat(12)}qqqqqqLLLLLL`, warnings: 2 },
  { name: 'does not warn if half of the runs end in time', runs: 'Lq'.repeat(10), warnings: 0 },
  { name: 'does not advise fewer slots than one', concurrency: 1, runs: 'LLLLLL', warnings: 0 },
])('a handler whose runs time out $name', async ({ concurrency = 2, runs, warnings }) => {
  const runsMs = Array.from(runs, (letter) => (letter === 'L' ? LATE_MS : QUICK_MS));
  const handler = defineHandler({
    name: 'h',
    source: 'orders',
    subscription: 's',
    concurrency,
    timeoutMs: TIMEOUT_MS,
    redelivery: { maxDeliveries: 1 },
    async handle({ payload }) {
      await new Promise<void>((resolve) => world.clock.setTimer(Number(payload), resolve));
      return success();
    },
  });
  await world.start({ handlers: [handler] });

  for (const runMs of runsMs) await world.publish('orders', runMs);
  await world.clock.advanceBy(minutes(1));

  expect(world.log.filter(({ message }) => message.includes('lower concurrency'))).toMatchObject(
    Array(warnings).fill({ level: 'warn', fields: { handler: 'h', concurrency, timeoutMs: TIMEOUT_MS } }),
  );
  expect(await world.deadLetters('orders', 's')).toHaveLength(runsMs.filter((runMs) => runMs === LATE_MS).length);
});
