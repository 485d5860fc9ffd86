// A history does not show which step a cleanup has undone, so the operator must name it.
import { minutes, poison } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { requireWorkflowRecord } from '../../src/operations/workflows/actions.js';
import { describeRepeats } from '../../src/operations/workflows/rerun-warnings.js';
import { running, startFleet } from './story.js';

async function retryRender(end: 'failure' | 'cancellation' | 'later failure', from?: string) {
  const effects: string[] = [];
  let [servers, isFixed] = [0, false];
  const video = defineWorkflow({
    name: 'video',
    version: 1,
    input: z.null(),
    async run(flow) {
      const server = await flow.step('create', () => ++servers);
      try {
        await flow.sleep('boot', minutes(2));
        await flow.step('render', () => (isFixed || end !== 'failure' ? effects.push(`use ${server}`) : poison('no')));
      } finally {
        await flow.step('delete', () => effects.push(`delete ${server}`), { onCancel: 'finish' });
      }
      await flow.step('notify', () => isFixed || poison('no'));
    },
  });
  const fleet = await startFleet(running(video));
  const handle = await fleet.workflows.start('video', { id: 'a', input: null });
  await fleet.advanceBy(minutes(1));
  if (end === 'cancellation') await handle.cancel();
  await fleet.advanceBy(minutes(2));
  const record = await requireWorkflowRecord(handle);
  const preview = await fleet.run(describeRepeats(fleet.workflows, record, { kind: 'retry', from }));
  isFixed = true;
  await handle.retry({ from });
  await handle.result();
  return { effects, preview, warnings: fleet.logs.filter(({ message }) => message.includes('may have undone')) };
}

test.each(['failure', 'cancellation'] as const)('a retry warns of the cleanup that followed a %s', async (end) => {
  const { preview, warnings } = await retryRender(end);
  expect(preview).toContain('If step "delete" has undone an earlier step, set "from" to that step');
  expect(warnings).toMatchObject([{ level: 'warn', fields: { id: 'a', cleanup: ['step "delete"'] } }]);
});

test('a retry from the undone step acquires a new resource, as the warning advises', async () => {
  expect(await retryRender('failure', 'create')).toMatchObject({
    effects: ['delete 1', 'use 2', 'delete 2'],
    warnings: [],
  });
});

test('a retry does not warn of a cleanup that preceded the failure', async () => {
  expect(await retryRender('later failure')).toEqual({ effects: ['use 1', 'delete 1'], warnings: [] });
});
