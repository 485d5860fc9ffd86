// Workflow messages above the broker's size limit, with plugins that may shrink them.
import { topic, type LogFields, type Plugin } from 'pulsework';
import { testRuntime } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, type WorkflowError } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';

const LARGE_BYTES = 6 * 1024 * 1024;
const papers = topic<string>('papers');
const printing = defineWorkflow({
  name: 'printing',
  version: 1,
  input: z.number(),
  async run(flow, bytes) {
    const refusal = await flow
      .publish(papers, 'x'.repeat(bytes))
      .catch((error: unknown) => (error as WorkflowError).code);
    await flow.publish(papers, `end of ${flow.id}`);
    return refusal ?? 'accepted';
  },
});

async function start(plugin: Plugin) {
  const errors: [string, LogFields | undefined][] = [];
  const ignore = (): void => undefined;
  const kit = await testRuntime({
    plugins: [plugin],
    logger: { debug: ignore, info: ignore, warn: ignore, error: (text, fields) => void errors.push([text, fields]) },
    workflows: { store: memoryWorkflowStore(), definitions: [printing] },
  });
  onTestFinished(() => kit.close());
  return { kit, errors, published: () => kit.published(papers).map(({ payload }) => payload) };
}

it.each<Plugin>([
  { name: 'aroundPublish', aroundPublish: (request, next) => next(request) },
  { name: 'onReceive', onReceive: () => undefined },
])('a plugin with only $name leaves the size error to the workflow', async (plugin) => {
  const { kit, published } = await start(plugin);

  await kit.workflows.start(printing, { id: 'large', input: LARGE_BYTES });
  await kit.advanceBy(1_000);

  expect(await kit.workflows.handle(printing, 'large').result()).toBe('PUBLISH_REFUSED');
  expect(published()).toEqual(['end of large']);
});

it('a message that is still too large is logged and kept, and holds up only its own workflow', async () => {
  let shrinks = false;
  const { kit, errors, published } = await start({
    name: 'shrink',
    aroundPublish(request, next) {
      const { message } = request;
      if (!shrinks || (message.payload?.length ?? 0) < LARGE_BYTES) return next(request);
      return next({ ...request, message: { ...message, payload: Buffer.from('"shrunk"') } });
    },
    onReceive: () => undefined,
  });

  await kit.workflows.start(printing, { id: 'large', input: LARGE_BYTES });
  await kit.advanceBy(1_000);
  await kit.workflows.start(printing, { id: 'small', input: 1 });
  await kit.advanceBy(1_000);

  expect(published()).toEqual(['x', 'end of small']);
  expect(errors).toMatchObject([
    [expect.stringContaining('workflow message was rejected'), { id: 'large', error: { code: 'MESSAGE_TOO_LARGE' } }],
  ]);

  shrinks = true;
  await kit.advanceBy(5_000);

  expect(published()).toEqual(['x', 'end of small', 'shrunk', 'end of large']);
});
