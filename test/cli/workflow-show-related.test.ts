// `workflows show` names the position of a queued workflow, the children of a parent and the forks of an original.
import { embedded } from 'pulsework/embedded';
import { startApplication } from 'pulsework/operations';
import { expect, it } from 'vitest';
import { closedAfterTest } from '../support/closed-after-test.js';
import { runCli } from '../support/fixtures/run-cli.js';
import { fillQueue, queueingWorkflows } from '../support/workflow/queueing-service.js';

it('`workflows show` prints the queue position, the children and the forks', async () => {
  const config = queueingWorkflows();
  const { runtime, workflows } = await startApplication(config, embedded());
  closedAfterTest(runtime);
  await fillQueue(workflows!);
  const show = (line: string) => runCli(`workflows show ${line}`.split(' '), { config });
  const limit = 'the limit of the workflow type';

  expect(await show('scan urgent')).toMatchObject({
    code: 0,
    stdout: expect.stringContaining(`\nqueued: behind ${limit}, with about 21 ahead\n`),
  });
  expect((await show('scan urgent --json')).json()).toMatchObject([{ status: 'running', queue: { limit, ahead: 21 } }]);

  expect((await show('batch book')).stdout).toMatch(/\nchild: scan "page-1"\n[^]*\nchild: scan "page-20"\nand 2 more/);
  expect((await show('batch book --json')).json()).toMatchObject([{ children: { length: 22 } }]);
  expect((await show('batch empty')).stdout).toContain('\nfork: "empty-2", completed\n');
  expect((await show('batch empty-2')).stdout).not.toMatch(/^(queued|child|fork):/m);
});
