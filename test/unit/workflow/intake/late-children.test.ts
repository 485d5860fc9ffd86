// The result of a child causes a warning only if its parent waited for it once, and has not recorded it.
import { expect, it } from 'vitest';
import { WorkflowRecords } from '../../../../src/workflow/storage/workflow-records.js';
import { warnIfChildIsLate } from '../../../../src/workflow/intake/late-children.js';
import { problemLog } from '../../../support/problem-log.js';
import { define } from '../../../support/workflow/fleet-tools.js';
import { oneWorker } from '../../../support/workflow/one-worker.js';

const definitions = [
  define('order', async (flow) => {
    await flow.child('quick', null, { id: 'recorded' });
    await flow.child('broken', null, { id: 'given up' }).catch(() => undefined);
    await flow.startChild('quick', null, { id: 'detached' });
    await flow.sleep('rest', 1_000);
  }),
  define('quick', async () => 1),
  define('broken', (flow) => Promise.reject(flow.failure('no'))),
];

it.each([
  ['a child that the parent has given up', 'a', { at: 1 }, true],
  ['a child whose result is recorded', 'a', { at: 0 }, false],
  ['a child that only replies to a request', 'a', { at: 1, isReply: true }, false],
  ['a child that has failed', 'a', { at: 1, error: { name: 'Error', message: 'no' } }, false],
  ['a detached child', 'a', { at: 2 }, false],
  ['a command that is no child', 'a', { at: 3 }, false],
  ['a child of an earlier workflow with this id', 'a', { at: 1, seed: 'earlier' }, false],
  ['a child of a deleted parent', 'deleted', { at: 1 }, false],
])('the result of %s is judged by the history of its parent', async (_, id, end, warns) => {
  const { store, fleet, start } = await oneWorker(definitions);
  await start('order', 'a');
  const { logger, problems } = problemLog();
  const records = WorkflowRecords.of(store, { clock: fleet.clock });
  await warnIfChildIsLate({ name: 'order', id }, { run: 1, ...end }, { records, logger });

  expect(problems()).toEqual(warns ? expect.stringMatching(/had stopped waiting.*"broken" "given up"/) : '');
});
