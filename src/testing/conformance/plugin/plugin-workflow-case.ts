// The `checkPlugin` case for workflows. It applies only to plugins with a hook that workflows call.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { memoryWorkflowStore } from '../../../stores/memory/memory-workflow-store.js';
import { defineWorkflow } from '../../../workflow/define/define-workflow.js';
import { Workflows } from '../../../workflow/workflows.js';
import type { PluginTestEnvironment } from './plugin-test-environment.js';
import { loadStepAnalysis } from '../../../workflow/define/step-mutations.js';

/** Above a broker's default size limit, and so above the threshold of a plugin for large payloads. */
const LARGE_INPUT_LENGTH = 6 * 1024 * 1024;

export async function runWorkflows(world: PluginTestEnvironment): Promise<void> {
  const runtime = await world.startRuntime();
  if (!world.hasHook('onCreate', 'aroundPublish', 'aroundStep', 'onWorkflowStatus')) return;
  const input: StandardSchemaV1<string> = {
    '~standard': { version: 1, vendor: 'pulsework', validate: (value) => ({ value: String(value) }) },
  };
  const measure = defineWorkflow({
    name: 'measure',
    version: 1,
    input,
    run: (flow, text) => flow.step('measure', () => lengthOf(text), { redelivery: { maxDeliveries: 1 } }),
  });
  await loadStepAnalysis();
  const starting = Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [measure] });
  const workflows = await world.advanceUntilSettled(starting, 'workflow startup');
  const statusAtEnd = async (text: string): Promise<string | undefined> => {
    const handle = await workflows.start(measure, { id: `length-${text.length}`, input: text });
    await Promise.allSettled([handle.result()]);
    return (await handle.describe())?.status;
  };
  // These starts only show their events to the plugin, which may reject them.
  const isReplacing = world.options.replaces === true;
  if (world.hasHook('aroundPublish') || isReplacing) {
    const large = workflows.start(measure, { id: 'large', input: 'x'.repeat(LARGE_INPUT_LENGTH) });
    await world.advanceUntilSettled(Promise.allSettled([large]), 'a workflow start');
    // Closing does not wait for a step, so its hook would look as if it hung.
    await world.waitForRunningHooks();
  }
  if (isReplacing) return;
  for (const [text, expected] of Object.entries({ text: 'completed', '': 'failed' })) {
    const status = await world.advanceUntilSettled(statusAtEnd(text), 'a workflow');
    if (status !== expected) world.reportProblem(`a workflow ends as ${String(status)} instead of ${expected}`);
  }
}

function lengthOf(text: string): number {
  if (text === '') throw new Error('thrown by the step');
  return text.length;
}
