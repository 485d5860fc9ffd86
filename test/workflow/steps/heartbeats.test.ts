// Step heartbeats, in virtual time.
import { seconds } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { workflowTimeline, type RunningStep } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { define } from '../../support/workflow/fleet-tools.js';

const START = { id: '1', input: null };

/** A workflow whose attempts never end by themselves. */
function hanging(heartbeatTimeoutMs?: number) {
  const attempts: RunningStep[] = [];
  const workflow = define('copy', (flow) =>
    flow.step('rows', (step) => new Promise(() => void attempts.push(step)), { heartbeatTimeoutMs }),
  );
  return { attempts, workflow };
}

function failOnce(step: RunningStep, progress: unknown): unknown {
  if (step.attempt > 1) return step.progress;
  step.heartbeat('earlier');
  step.heartbeat(progress);
  step.heartbeat();
  throw new Error('interrupted');
}

it('each of many parallel steps gets the last heartbeat progress of its failed attempt', async () => {
  const dates = Array.from({ length: 105 }, (_, i) => new Date(i));
  const copy = define('copy', (flow) =>
    flow.all(dates.map((date) => flow.step('rows', (step) => failOnce(step, date)))),
  );
  await using test = await testWorkflow(copy);
  await test.start(copy, START);
  test.kill();
  await test.restart();
  expect(await test.result(copy, '1')).toEqual(dates);
});

it('a retried compensation receives the heartbeat progress of its own failed attempt, not that of the step it undoes', async () => {
  let seen: unknown;
  const copy = define('copy', async (flow) => {
    await flow.step('rows', ({ heartbeat }) => heartbeat(1), {
      compensate: (_, step) => (seen = failOnce(step, step.progress ?? 2)),
    });
    throw flow.failure('undo');
  });
  await using test = await testWorkflow(copy);
  await test.start(copy, START);
  await test.ended(copy, '1');
  expect(seen).toBe(2);
});

it('heartbeat progress survives a crash and a bad deploy, without growing the journal', async () => {
  const { attempts, workflow } = hanging();
  await using test = await testWorkflow(workflow);
  await test.start(workflow, START);
  const { journal } = await test.history(workflow, '1');
  for (let row = 1; row <= 30; row++) {
    attempts[0]?.heartbeat({ row });
    await test.advanceBy(100);
  }
  const history = await test.history(workflow, '1');
  expect(history.journal).toEqual(journal);
  expect(workflowTimeline(history)).toMatch(/last heartbeat at .*: \{"row":30\}/);
  test.kill();
  await test.restart(define('copy', (flow) => flow.sleep('other', 1)));
  await test.restart(workflow);
  expect(attempts.map(({ progress }) => progress)).toEqual([undefined, { row: 30 }]);
});

it('a step attempt that misses its heartbeat is retried, and its later heartbeats are ignored', async () => {
  const { attempts, workflow } = hanging(seconds(10));
  await using test = await testWorkflow(workflow);
  await test.start(workflow, START);
  for (const row of [1, 2, 3]) {
    await test.advanceBy(seconds(9));
    attempts[0]?.heartbeat(row);
  }
  expect(attempts[0]?.signal.aborted).toBe(false);
  expect(() => attempts[0]?.heartbeat('x'.repeat(70_000))).toThrow('larger than 64 KiB');
  await test.advanceBy(seconds(25));
  expect(String(attempts[0]?.signal.reason)).toContain('sent no heartbeat for 10');
  attempts[0]?.heartbeat(4);
  await test.advanceBy(seconds(25));
  expect(attempts.map(({ progress }) => progress)).toEqual([undefined, 3, 3]);
});
