// `pulsework workflows stream`.
import { Runtime } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { Workflows, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { beforeAll, expect, it } from 'vitest';
import { z } from 'zod';
import { runCli } from '../../support/fixtures/run-cli.js';

const answer = defineWorkflow({
  name: 'answer',
  version: 1,
  input: z.null(),
  streams: { tokens: z.string() },
  run: (flow) =>
    flow.step(
      'generate',
      async (step) => {
        await step.write('tokens', `attempt ${step.attempt}`);
        if (step.attempt === 1) throw new Error('overloaded');
      },
      { redelivery: { backoff: () => 1 } },
    ),
});
const workflows = { store: Object.assign(memoryWorkflowStore(), { name: 'shared' }), definitions: [answer] };
const stream = (...args: string[]) => runCli(['workflows', 'stream', 'answer', ...args], { config: { workflows } });

beforeAll(async () => {
  const runtime = await Runtime.start({ transport: embedded(), handlers: [] });
  const worker = await Workflows.start({ runtime, ...workflows });
  await (await worker.start(answer, { id: 'chat', input: null })).result();
  await runtime.close();
});

it('workflows stream prints chunks and resets, and continues after a cursor', async () => {
  const { stdout } = await stream('chat', 'tokens');
  const rows = stdout
    .trimEnd()
    .split('\n')
    .map((line) => line.split('  '));
  expect(rows.map((row) => row.at(-1))).toEqual(['"attempt 1"', 'reset', '"attempt 2"']);

  const rest = await stream('chat', 'tokens', '--after', rows[1]?.[0] ?? '', '--json');
  expect(JSON.parse(rest.stdout)).toMatchObject({ kind: 'chunk', cursor: rows[2]?.[0], value: 'attempt 2' });
});

it.each([
  ['missing tokens', 'was not found'],
  ['chat typo', 'declared streams: tokens'],
  ['chat tokens --after nonsense', 'the cursor of a stream event'],
])('workflows stream answer %s fails with "%s"', async (line, text) => {
  const result = await stream(...line.split(' '));
  expect(result.stderr).toContain(text);
  expect(result.code).toBeGreaterThan(0);
});
