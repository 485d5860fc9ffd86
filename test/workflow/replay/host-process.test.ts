// Workflows in a process that has changed stack traces or promises.
import v8 from 'node:v8';
import { testRuntime, testWorkflow } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { afterEach, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { problemLog } from '../../support/problem-log.js';

afterEach(() => void vi.restoreAllMocks());

const approval = defineWorkflow({
  name: 'approval',
  version: 1,
  input: z.null(),
  async run(flow) {
    const ask = (): Promise<unknown> =>
      new Promise((resolve) => {
        void flow.signal('answer').then(resolve);
        void flow.sleep('wait', 60_000).then(() => resolve('timed out'));
      });
    return [await ask(), await ask()];
  },
});

function setOnError(name: string, descriptor: PropertyDescriptor): void {
  const own = Object.getOwnPropertyDescriptor(Error, name);
  Object.defineProperty(Error, name, { configurable: true, ...descriptor });
  onTestFinished(() => {
    if (own === undefined) Reflect.deleteProperty(Error, name);
    else Object.defineProperty(Error, name, own);
  });
}

const ownFormat = (_: Error, frames: NodeJS.CallSite[]): string =>
  frames.map((frame) => `${frame.getFunctionName()}@`).join();

it.each<[string, string, PropertyDescriptor]>([
  ['formats stacks in its own way', 'prepareStackTrace', { value: ownFormat, writable: true }],
  ['prints "new Promise" in every stack', 'prepareStackTrace', { value: () => 'new Promise', writable: true }],
  ['keeps its stack formatter in place', 'prepareStackTrace', { get: () => ownFormat, set: () => undefined }],
  ['captures no stacks', 'stackTraceLimit', { value: 0, writable: true }],
])('a wait that lost a hand-written race leaves the signal alone if the process %s', async (_, name, descriptor) => {
  setOnError(name, descriptor);
  const before = Object.getOwnPropertyDescriptor(Error, name);
  const { logger, problems } = problemLog();
  await using test = await testWorkflow(approval, { logger });
  await test.start(approval, { id: 'a', input: null });
  await test.advanceBy(90_000);
  await test.signal(approval, 'a', 'answer', 'yes');

  expect(await test.result(approval, 'a')).toEqual(['timed out', 'yes']);
  expect(problems()).toBe('');
  expect(Object.getOwnPropertyDescriptor(Error, name)).toEqual(before);
});

it('the determinism guard judges a call by its file, not by the text of the stack', async () => {
  setOnError('prepareStackTrace', { value: () => 'Error\n    at /node_modules/reporter.js:1:1', writable: true });
  const dice = defineWorkflow({ name: 'dice', version: 1, input: z.null(), run: async () => Math.random() });
  await using test = await testWorkflow(dice);
  await test.start(dice, { id: 'a', input: null });

  await expect(test.result(dice, 'a')).rejects.toThrow(/blocked.*Math\.random/);
});

it('startup warns once, with the cause, if stack frames cannot be captured', async () => {
  setOnError('stackTraceLimit', { value: 0, writable: false });
  const { logger, problems } = problemLog();
  await using test = await testWorkflow(approval, { logger });
  await test.start(approval, { id: 'a', input: null });

  expect(problems()).toMatch(/^workflow promises cannot be tracked.*Error\.stackTraceLimit cannot be replaced.*$/);
});

it('startup warns if promise hooks report nothing', async () => {
  vi.spyOn(v8.promiseHooks, 'createHook').mockReturnValue(() => undefined);
  const { logger, problems } = problemLog();
  await (await testWorkflow(approval, { logger })).close();

  expect(problems()).toContain('the promise hooks of node:v8 report no promises');
});

it('startup fails without promise hooks, unless the process runs no workflow', async () => {
  vi.spyOn(v8.promiseHooks, 'createHook').mockImplementation(() => {
    throw new Error('not implemented');
  });
  const workflows = { store: memoryWorkflowStore(), definitions: [approval] };

  await expect(testRuntime({ workflows })).rejects.toThrow(/need the promise hooks.*not implemented.*Node or Deno/);
  await using api = await testRuntime({ workflows, only: [] });
  expect(await api.workflows.list()).toEqual([]);
});

it('a runtime without workflows installs no promise hooks', async () => {
  const createHook = vi.spyOn(v8.promiseHooks, 'createHook');
  await (await testRuntime({ handlers: [] })).close();

  expect(createHook).not.toHaveBeenCalled();
});
