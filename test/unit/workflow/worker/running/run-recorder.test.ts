// The order in which a run records the result of a publish, and whatever interrupts the code before it.
import { expect, it } from 'vitest';
import { RunRecorder } from '../../../../../src/workflow/worker/running/run-recorder.js';
import { manualWorker } from '../../../../support/workflow/manual-worker.js';

it('the result of a publish is recorded only after an interruption has recorded its own entry', async () => {
  const worker = await manualWorker((flow) => flow.publish('news', 1));
  const execution = await worker.newExecution();
  const leased = await worker.lease();
  await execution.replay([]);
  const hasBegun = Promise.withResolvers<void>();
  const mayEnd = Promise.withResolvers<void>();
  const interrupt = async (): Promise<void> => {
    hasBegun.resolve();
    await mayEnd.promise;
    leased.addEntry(execution, { kind: 'cancelled', atMs: 0 });
  };
  const recorder = new RunRecorder({ kind: 'admitted', leased, execution, wasReplayed: true }, worker.deps, interrupt);
  const recordedEnds = () => leased.writer.pending.entries.map(({ kind }) => kind).filter((kind) => kind !== 'command');

  const advancing = recorder.advance(undefined);
  await hasBegun.promise;
  await worker.advanceTo();
  expect(recordedEnds()).toEqual([]);
  expect(recorder.hasQueuedResults).toBe(false);

  mayEnd.resolve();
  await advancing;

  expect(recordedEnds()).toEqual(['cancelled', 'completed']);
  expect(recorder.hasQueuedResults).toBe(true);
});
