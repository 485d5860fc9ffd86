// A worker with a small heap says what is using it up, before it dies.
import { expect, it } from 'vitest';
import { runProgram } from '../../support/process/run-node.js';

const LOOP = { workflow: 'job', id: 'order 0' };

async function runWorker(scenario: string) {
  const env = { NODE_OPTIONS: '--max-old-space-size=96' };
  const run = await runProgram('test/support/process/hungry-worker.ts', { args: [scenario], env });
  return { ...run, logged: linesOf(run.stdout) };
}

function linesOf(output: string): unknown[] {
  return (output.match(/^\{.*/gm) ?? []).map((line) => JSON.parse(line) as unknown);
}

it.each(['race', 'await'])('an endless %s is named in the log and on standard error', async (scenario) => {
  const { logged, stderr } = await runWorker(scenario);

  expect(logged).toMatchObject([LOOP]);
  expect(linesOf(stderr)).toMatchObject([LOOP]);
  expect(stderr).toContain('out of memory');
});

it('a long loop of flow calls is named, and its workflow still completes', async () => {
  expect(await runWorker('finite')).toMatchObject({ logged: [LOOP], stderr: '', exit: 0 });
});

it('a turn that fills the heap is named, although a collection in that turn has freed as much', async () => {
  expect(await runWorker('regrowth')).toMatchObject({ logged: [LOOP], stderr: '', exit: 0 });
});

it('a warning names the workflow type whose histories fill the heap', async () => {
  const { logged, stderr } = await runWorker('histories');

  const largest = [{ workflow: 'job', lower: 'workflows.concurrency' }];
  expect(logged[0]).toMatchObject({ limit: 'heap', limitBytes: 96 * 2 ** 20, largest });
  expect(stderr).toContain('out of memory');
});

it('a warning names the handler whose messages fill the pages of the heap only partly', async () => {
  const { logged, exit } = await runWorker('pages');

  expect(logged).toMatchObject([{ limit: 'heap', largest: [{ handler: 'send', lower: 'concurrency' }] }]);
  expect(exit).toBe(0);
});

it('a warning at the limit of the container names the handler that holds messages', async () => {
  const { logged } = await runWorker('container');

  const largest = [{ handler: 'resize', count: 10, bytes: 10_000, lower: 'concurrency' }];
  expect(logged).toMatchObject([{ limit: 'container', largest }]);
});

it('a busy worker that creates only garbage logs nothing', async () => {
  expect(await runWorker('healthy')).toMatchObject({ logged: [], stderr: '', exit: 0 });
});
