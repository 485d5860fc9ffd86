// A long queue behind a concurrency limit survives a crash.
import { minutes } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { begun, job, startAll } from './limited-job.js';

it('workflows queued by a concurrency limit start in their original order after a worker crash', async () => {
  await using test = await testWorkflow(job({ concurrency: 1 }));
  const ids = Array.from({ length: 230 }, (_, i) => i).join(' ');
  await startAll(test, ids);
  test.kill();
  await test.restart();
  await test.advanceBy(minutes(40));
  expect(begun(test)).toBe(ids);
});
