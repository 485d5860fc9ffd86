// Waits that are overdue, lose a race or time out.
import { Runtime } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { testWorkflow } from 'pulsework/testing';
import { Workflows, defineWorkflow, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';

const first = { id: '1', input: null };
const job = (run: (flow: ExtendedFlow) => Promise<unknown>) =>
  defineWorkflow({ name: 'job', version: 1, input: z.null(), run });
const newLogger = () => ({ debug: vi.fn(), info: vi.fn(), warn: vi.fn(), error: vi.fn() });

async function startWorker(definition: ReturnType<typeof job>, store = memoryWorkflowStore()) {
  const runtime = await Runtime.start({ transport: embedded(), handlers: [], logger: newLogger() });
  onTestFinished(async () => {
    await runtime.close();
  });
  return Workflows.start({ runtime, store, definitions: [definition] });
}

const listener = (raced: 'wait' | 'callback') =>
  job(async (flow) => {
    let heard: unknown = 'nothing';
    const wait = flow.signal('stop');
    const callback = wait.then((value) => (heard = value));
    await Promise.race([{ wait, callback }[raced], flow.sleep('grace', 10)]);
    await flow.signal('finish');
    return heard;
  });

it('a sleep or signal wait whose deadline has passed ends at once', async () => {
  await using test = await testWorkflow(
    job(async (flow) => {
      const deadline = flow.now() + 10;
      await flow.sleep('slow', 50);
      await flow.sleep('rest', deadline - flow.now());
      return (await flow.signal('go', { timeoutMs: deadline - flow.now() })) ?? 'timed out';
    }),
  );
  await test.start('job', first);

  expect(await test.result('job', '1')).toBe('timed out');
});

it.each([
  ['a callback beside a lost race receives the signal', 'wait', 'sent', false],
  ['the worker warns when a lost race keeps a signal from a callback', 'callback', 'nothing', true],
] as const)('Promise.race with a signal wait: %s', async (_title, raced, result, warns) => {
  const logger = newLogger();
  await using test = await testWorkflow(listener(raced), { logger });
  await test.start('job', first);
  await test.advanceBy(100);
  await test.signal('job', '1', 'stop', 'sent');
  await test.settled();
  await test.signal('job', '1', 'finish');

  expect(await test.result('job', '1')).toBe(result);
  expect(logger.warn.mock.calls.some(([line]) => String(line).includes('won the race'))).toBe(warns);
});

it('in a workflow with journal format 1, a signal wait that lost a race still consumes the signal', async () => {
  const store = memoryWorkflowStore();
  const key = { name: 'job', id: '1' };
  await store.open();
  await store.start(key, { version: 1, input: null, seed: 'seed', attributes: {} }, 0);
  const { epoch = 0, writeVersion = 0 } = (await store.acquire(key, { owner: 'old', nowMs: 0, leaseMs: 100 })) ?? {};
  await store.write(key, {
    epoch,
    expectedVersion: writeVersion,
    nowMs: 10,
    entries: [
      { kind: 'command', at: 0, atMs: 0, command: 'signal', name: 'stop' },
      { kind: 'command', at: 1, atMs: 0, command: 'sleep', name: 'grace', dueMs: 10 },
      { kind: 'completed', at: 1, atMs: 10 },
      { kind: 'command', at: 2, atMs: 10, command: 'signal', name: 'finish' },
    ],
    consumed: [],
    outgoing: [],
    change: { status: 'running', waits: [] },
    release: { seen: 0, wakeMs: 10 },
  });
  const handle = (await startWorker(listener('callback'), store)).handle('job', '1');
  await handle.signal('stop', 'sent');
  await handle.signal('finish');

  expect(await handle.result()).toBe('sent');
});

it('the timeout error of result() says whether the workflow has not started or is blocked', async () => {
  const workflows = await startWorker(job(() => Promise.reject(new TypeError('a bug'))));
  const timeout = () => workflows.handle('job', '1').result({ timeoutMs: 1 }).catch(String);
  expect(await timeout()).toContain('it has not started');

  await workflows.start('job', first);

  await expect.poll(timeout, { timeout: 30_000 }).toMatch(/it is blocked: .*a bug/);
});
