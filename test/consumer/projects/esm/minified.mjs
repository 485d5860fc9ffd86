// Runs two minified releases on one idempotency store. The class has a different name in each.
import { notStrictEqual } from 'node:assert';
import { build } from 'esbuild';
import { memoryIdempotencyStore } from 'pulsework';

const source = (added) => `
import { days, idempotent, retry, success } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { testRuntime } from 'pulsework/testing';
export async function run(store, runs) {
  ${added}
  @Handler({ subscription: 'billing' })
  class Billing {
    @Subscribe('orders', { idempotent: idempotent({ key: ({ payload }) => payload, scope: 'charges', store, ttlMs: days(1) }) })
    charge({ attempt }) {
      const outcome = attempt === 1 ? retry() : success();
      runs.push(outcome.kind);
      return outcome;
    }
  }
  const kit = await testRuntime([Billing]);
  await kit.publish('orders', 'A-1');
  await kit.advanceBy(5000);
  await kit.close();
  return Billing.name;
}`;

const store = memoryIdempotencyStore();
const runs = [];
const names = [];
for (const [release, added] of ['', 'var count = runs.length; globalThis.next = () => count++;'].entries()) {
  const outfile = `./release-${release}.mjs`;
  await build({
    stdin: { contents: source(added), loader: 'ts', resolveDir: '.' },
    tsconfigRaw: { compilerOptions: { experimentalDecorators: true } },
    bundle: true,
    minify: true,
    platform: 'node',
    format: 'esm',
    outfile,
  });
  names.push(await (await import(outfile)).run(store, runs));
}
notStrictEqual(names[0], names[1]);
console.log(...runs);
