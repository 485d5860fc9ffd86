// Opens every page that shows a 4 MB value, and prints the status and the cost of each.
// Arguments: an empty folder, the shape of the value, and optionally `redact`.
import { join } from 'node:path';
import process from 'node:process';
import { setTimeout as sleep } from 'node:timers/promises';
import { Runtime, consoleLogger, defineHandler, poison, topic } from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { embedded } from 'pulsework/embedded';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import { Workflows, defineWorkflow } from 'pulsework/workflow';
import { z } from 'zod';
import type { LettersResponse } from '../../../src/tools/dashboard/routes/dead-letters.js';
import { callApi } from '../../support/dashboard-api.js';

const listOf = (item: string): string => `[${`${item},`.repeat(4e6 / (item.length + 1))}"Bearer abc"]`;
const SHAPES: Readonly<Record<string, () => string>> = {
  numbers: () => listOf('42'),
  decimals: () => listOf('1.0'),
  rows: () => listOf('{"id":1,"sku":"Ä-1","by":"Bearer a","price":9.50}'),
  nested: () => '['.repeat(50) + listOf('42') + ']'.repeat(50),
  keys: () => `{${Array.from({ length: 340_000 }, (_, n) => `"k${n}":1`).join(',')}}`,
  text: () => `{"id":12345678901234567890,"text":"${'да, yes '.repeat(400_000)}"}`,
};

const [folder = '', shape = '', rule] = process.argv.slice(2);
const redact = rule === 'redact' ? [/Bearer \w+/] : undefined;
const json = SHAPES[shape]!();
const transport = embedded();
const token = 'the-token-of-this-dashboard';
const site = dashboard({ port: 0, token, readOnly: true });
const handler = defineHandler({ name: 'h', source: topic('t'), subscription: 's', redact, handle: () => poison('no') });
const publisher = await transport.publisher('t', { initialSubscription: 'keep' });
const runtime = await Runtime.start({
  transport,
  logger: consoleLogger({ level: 'silent' }),
  handlers: [handler],
  plugins: [site],
});
await publisher.publish({ payload: Buffer.from(json), properties: {} }, publisher.nextSequenceId());

async function open(path: string): Promise<void> {
  const before = process.cpuUsage();
  const { status, body } = await fetch(`${site.url!}api/${path}`, { headers: { 'x-pulsework-token': token } });
  // This client shares the worker's heap, so it keeps no part of a download.
  await body?.pipeTo(new WritableStream());
  const [cpuMs, peakMb] = [process.cpuUsage(before).user / 1e3, process.resourceUsage().maxRSS / 1024].map(Math.round);
  process.stdout.write(`${status} ${path}: ${cpuMs} ms of CPU, peak RSS ${peakMb} MB\n`);
}

async function findLetter(): Promise<string> {
  for (;;) {
    await sleep(50);
    const [row] = (await callApi<LettersResponse>(site, 'dead-letters/letters')).body.items;
    if (row !== undefined) return `dead-letters/letter?id=${encodeURIComponent(row.id)}`;
  }
}

const letter = await findLetter();
for (const path of ['dead-letters/groups', 'messages', letter, `${letter}&download=payload`]) await open(path);

const echo = defineWorkflow({
  name: 'echo',
  version: 1,
  input: z.unknown(),
  run: (flow, input) => flow.step('echo', () => input),
});
const store = sqliteWorkflowStore({ path: join(folder, 'workflows.db') });
const workflows = await Workflows.start({ runtime, store, definitions: [echo], redact });
await (await workflows.start(echo, { id: 'a', input: JSON.parse(json) as unknown })).result();
for (const path of ['overview', 'workflows', 'workflows/counts']) await open(path);
for (const page of [
  'show?',
  'show?download=input&',
  'timeline?',
  'related?',
  'span?run=1&index=0&',
  'repeats?',
  'export?download=history&',
]) {
  await open(`workflows/${page}name=echo&id=a`);
}
await runtime.close();
