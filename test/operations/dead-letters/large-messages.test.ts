// No single message stops or stalls a command or a worker.
import { embedded } from 'pulsework/embedded';
import { publishJson } from 'pulsework/operations';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { toJson } from '../../../src/tools/operations/json-text.js';
import { parseLossless } from '../../../src/schemas/lossless-json-codec.js';
import { openShop } from '../../support/workflow/dashboard-shop.js';
import { DeadLetterWorld, listAll } from '../../support/fixtures/dead-letter-world.js';
import { LetterDashboard, storeLetter } from '../../support/fixtures/letter-dashboard.js';

/** Work that grows with the square of this length would take hours. */
const UNCLOSED_STRING = `"${'\\"__proto__'.repeat(200_000)}`;

function newWorld(): DeadLetterWorld {
  const { broker } = embedded();
  return new DeadLetterWorld(() => embedded({ broker }));
}

it('publishJson rejects a long line whose string is not closed', async () => {
  const input = [Buffer.from(`1\n${UNCLOSED_STRING}\n`)];

  const { count, failure } = await publishJson({ transport: embedded(), topic: 'orders', input, dryRun: true });

  expect([count, failure?.line]).toEqual([1, 2]);
});

it('parseLossless rejects a long string that is not closed', () => {
  expect(() => parseLossless(UNCLOSED_STRING)).toThrow(SyntaxError);
});

it('a deeply nested dead letter can be printed, opened, exported and imported', async () => {
  const world = newWorld();
  const deep = '['.repeat(50_000) + ']'.repeat(50_000);
  const handlers = [world.handler({ redact: [/secret/] })];
  const letters = world.letters(handlers);
  await storeLetter(world, 'deep', deep);
  const input = [];
  for await (const line of letters.export()) input.push(Buffer.from(line));
  await letters.purge({ all: true });
  await letters.import({ input });

  const [letter] = await listAll(letters);
  const opened = await (await LetterDashboard.start(world, { handlers })).find('deep');

  expect(Buffer.from(letter!.bytes!).toString()).toBe(deep);
  expect(toJson(letter)).toContain('[nested too deeply]');
  expect(opened.payloadBytes).toBe(deep.length);
});

it('the event loop keeps turning while the dashboard redacts a large dead letter', async () => {
  const world = newWorld();
  const callsPerTurn: number[] = [];
  let calls = 0;
  const redact = (text: string): string => {
    if (calls++ === 0) setImmediate(() => (callsPerTurn.push(calls), (calls = 0)));
    return text.replaceAll('secret', '***');
  };
  await storeLetter(world, 'large', JSON.stringify(Array.from({ length: 10_000 }, (_, id) => ({ id, pin: 'secret' }))));
  const view = await LetterDashboard.start(world, { handlers: [world.handler({ redact })] });

  const { payload } = await view.find('large');

  expect(payload.text).toContain('"pin": "***"');
  expect(Math.max(...callsPerTurn)).toBeLessThan(callsPerTurn.reduce((sum, each) => sum + each) / 5);
});

const tagged = defineWorkflow({
  name: 'tagged',
  version: 1,
  input: z.number(),
  async run(flow, count) {
    for (let n = 0; n < count; n++) flow.setAttributes({ [`tag${n}`]: 'x'.repeat(10_000) });
    return flow.step('work', () => 'done');
  },
});

it.each([
  ['the id has 4097 bytes', { id: 'x'.repeat(4_097) }],
  ['the id has 2000000 bytes', { id: 'é'.repeat(1_000_000) }],
  ['the attributes have', { id: '1', attributes: { note: 'x'.repeat(70_000) } }],
])(
  'workflows.start() rejects oversized options with an error of under 300 characters that says "%s"',
  async (problem, options) => {
    const { workflows } = await openShop({ onTestFinished }, { definitions: [tagged] });

    const error = await workflows.start(tagged, { ...options, input: 0 }).catch((thrown: unknown) => thrown);

    expect(error).toMatchObject({ code: 'WORKFLOW_VALUE_INVALID', message: expect.stringContaining(problem) });
    expect((error as Error).message.length).toBeLessThan(300);
  },
);

it('a workflow runs with the longest id, and is blocked once the attributes that it sets exceed the limit', async () => {
  const { workflows, reaches } = await openShop({ onTestFinished }, { definitions: [tagged] });
  const id = 'x'.repeat(4_096);
  await workflows.start(tagged, { id, input: 6 });
  await workflows.start(tagged, { id: 'over', input: 7 });

  expect(await workflows.handle(tagged, id).result()).toBe('done');
  await expect(workflows.handle(tagged, id).fork({ id: `${id}x` })).rejects.toThrow('the limit is 4096');
  await reaches('tagged', 'over', 'blocked');
  expect(await workflows.describe(tagged, 'over')).toMatchObject({
    status: 'blocked',
    error: { message: expect.stringContaining('the limit is 65536') },
  });
});
