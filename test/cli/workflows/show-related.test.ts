// `workflows show` names the position of a queued workflow, the children of a parent and the forks of an original.
import { days } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { startApplication } from 'pulsework/operations';
import { defineWorkflow, stepLimit } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { fillQueue, queueingWorkflows } from '../../support/workflow/queueing-service.js';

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

it('`workflows show` prints the place of a step in the queue of its limit', async () => {
  const limit = stepLimit('mail', { rate: { limit: 1, perMs: days(1) } });
  const digest = defineWorkflow({
    name: 'digest',
    version: 1,
    input: z.number(),
    run: (flow, count) => flow.all(Array.from({ length: count }, () => flow.step('send', () => undefined, { limit }))),
  });
  const service = queueingWorkflows();
  const config = { ...service, workflows: { ...service.workflows, definitions: [digest] } };
  const { runtime, workflows } = await startApplication(config, embedded());
  closedAfterTest(runtime);
  for (const [id, input] of Object.entries({ first: 61, second: 60, last: 1 })) {
    await workflows!.start(digest, { id, input });
    await expect.poll(async () => (await workflows!.describe(digest, id))?.waits.length).toBe(Math.min(input, 60));
  }

  expect((await runCli(['workflows', 'show', 'digest', 'last'], { config })).stdout).toContain(
    '\nqueued: behind the limit "mail" of step "send", with about 120 ahead\n',
  );
});
