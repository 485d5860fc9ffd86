// The schedules in a config on every store, with a codec.
import { Runtime, minutes, seconds } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { defineWorkflow } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { testCodec } from '../../support/workflow/test-codec.js';
import { inVirtualTime } from '../../support/workflow/virtual-fleet.js';

inVirtualTime('a schedule follows the newest config that a running worker has', async (fleet) => {
  const ticks: string[] = [];
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.string(),
    run: (flow, input) => flow.step('note', () => ticks.push(input)),
  });
  const startWorker = async (input?: string) => {
    const transport = embedded({ broker: fleet.broker });
    const runtime = await Runtime.start({ transport, handlers: [], workflowCodec: testCodec() });
    const schedules = input === undefined ? [] : [{ workflow: job, id: 'often', everyMs: minutes(2), input }];
    await fleet.worker([job], { runtime, schedules, scanIntervalMs: seconds(20) });
    return () => Promise.all([runtime.close(), fleet.advanceBy(0)]);
  };
  const stopFirst = await startWorker('old');
  const stopNew = await startWorker('new');
  await stopFirst();
  const stopOld = await startWorker('old');
  await fleet.advanceBy(seconds(130));
  await stopNew();
  await fleet.advanceBy(minutes(2));
  await stopOld();
  const stopLast = await startWorker();
  await fleet.advanceBy(minutes(2));
  await stopLast();
  expect(ticks).toEqual(['new', 'old']);
});
