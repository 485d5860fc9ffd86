// Fakes and wrappers of a workflow client. They compile on 1.1.0, so they must keep compiling unchanged.
import type { WorkflowTest } from 'pulsework/testing';
import {
  defineWorkflow,
  workflowContract,
  type HandleOf,
  type WorkflowClient,
  type WorkflowInput,
  type WorkflowReference,
  type WorkflowResult,
} from 'pulsework/workflow';
import { vi } from 'vitest';
import { z } from 'zod';

const contract = workflowContract({ name: 'greet', version: 1, input: z.string() });
const greet = defineWorkflow({ ...contract, run: async (_, name) => name });
declare const client: WorkflowClient;
declare function fakeHandle<W>(workflow: W): HandleOf<W>;

export const fakeClient: Pick<WorkflowClient, 'start' | 'signalWithStart' | 'handle' | 'fork'> = {
  start: async (workflow) => fakeHandle(workflow),
  signalWithStart: (workflow) => Promise.resolve(fakeHandle(workflow)),
  handle: fakeHandle,
  fork: async (workflow) => fakeHandle(workflow),
};

export class FakeClient implements Pick<WorkflowClient, 'start'> {
  async start<W extends WorkflowReference>(workflow: W): Promise<HandleOf<W>> {
    return fakeHandle(workflow);
  }
}

vi.spyOn(client, 'start').mockResolvedValue(fakeHandle<WorkflowReference>(greet));
[client.handle(greet, 'a')].push(fakeHandle(greet));
[client.handle(contract, 'a')].push(fakeHandle(contract));

export async function startAny<W extends WorkflowReference>(
  workflow: W,
  input: WorkflowInput<W>,
): Promise<[HandleOf<W>, WorkflowResult<W>, Promise<HandleOf<W>>]> {
  const handle = await client.start(workflow, { id: 'a', input });
  return [handle, await handle.result(), client.start(workflow, { id: 'b', input })];
}

export const fakeKit: Pick<WorkflowTest, 'start'> = { start: async (workflow) => fakeHandle(workflow) };

export async function inferFromHandle<W extends WorkflowReference>(workflow: W): Promise<WorkflowResult<W>> {
  const resultOf = <Given>(handle: HandleOf<Given>) => handle.result();
  const forked = await client.fork(workflow, 'a', { id: 'b' });
  await resultOf({ ...forked });
  return resultOf(forked);
}
