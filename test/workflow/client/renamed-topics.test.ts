// Workflows in a runtime whose `topics` option also renames their event topics.
import { defineHandler, minutes, poison, topic } from 'pulsework';
import { testRuntime } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, workflowEvents } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';

const labels = topic('labels');
const ship = defineWorkflow({
  name: 'ship',
  version: 1,
  input: z.null(),
  run: (flow) => flow.step('label', { topic: labels, input: 1 }),
});

describe.each([
  ['unchanged names', (name: string) => name],
  ['a prefix', (name: string) => `staging-${name}`],
  ['a suffix', (name: string) => `${name}-staging`],
])('with %s', (_, topics) => {
  it.each([
    ['failed', 'is not set', undefined],
    ['failed', 'lists the event topic', [workflowEvents(ship)]],
    ['running', 'lists only the event topic of another workflow', [workflowEvents('ship-back')]],
  ])('a dead-lettered step request leaves its workflow %s if "publishes" %s', async (status, _title, publishes) => {
    const handle = () => poison('no paper');
    const print = defineHandler({ name: 'print', source: labels, subscription: 'print', publishes, handle });
    const workflows = { store: memoryWorkflowStore(), definitions: [ship] };
    await using kit = await testRuntime({ handlers: [print], workflows, topics });

    await kit.workflows.start(ship, { id: '1', input: null });
    await kit.advanceBy(minutes(1));

    expect(kit.deadLetters(labels)).toHaveLength(1);
    expect((await kit.workflows.describe(ship, '1'))?.status).toBe(status);
  });
});
