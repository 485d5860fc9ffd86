// Starting and exporting many workflows with one command.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Runtime, consoleLogger } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { Workflows, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { startCli, type CliSetup } from '../../support/fixtures/run-cli.js';
import { startDevBroker, type DevBroker } from '../../support/servers/dev-broker.js';
import { storeWith } from '../../support/workflow/store-with.js';

const refund = defineWorkflow({
  name: 'refund',
  version: 1,
  input: z.number(),
  idReuse: 'after-end',
  async run(flow, cents) {
    if (cents < 0) throw new Error('negative');
    return flow.step('pay', () => cents);
  },
});
const lineOf = (n: number) => `{"id":"r-${n}","input":${n}}`;
const listOf = (count: number) => Array.from({ length: count }, (_, n) => lineOf(n)).join('\n');

let broker: DevBroker;
beforeAll(async () => void (broker = await startDevBroker()));
afterAll(() => broker.close());

function open() {
  const store = storeWith(memoryWorkflowStore(), { name: 'shared', close: async () => undefined });
  const setup = { env: { PULSAR_URL: broker.serviceUrl }, config: { workflows: { store, definitions: [refund] } } };
  const begin = (line: string, more?: CliSetup) => startCli(['workflows', ...line.split(' ')], { ...setup, ...more });
  const run = (line: string, more?: CliSetup) => begin(line, more).done;
  const records = () => store.open().then(() => store.list({ name: 'refund', limit: 1_000 }));
  const inputs = async () => Object.fromEntries((await records()).map(({ id, input }) => [id, input]));
  /** Runs a worker until every workflow has ended. */
  const work = async () => {
    const clock = new FakeClock(Date.now());
    const logger = consoleLogger({ level: 'silent' });
    const runtime = await Runtime.start({ transport: embedded({ clock }), clock, handlers: [], logger });
    await Workflows.start({ runtime, store, definitions: [refund] });
    await clock.advanceBy(60_000);
    await runtime.close();
  };
  return { store, begin, run, records, inputs, work };
}

describe('`workflows start --file`', () => {
  const clean = '{"id":"é-1","input":1.5}\n{"id":"r-2","input":2}\n';

  it.each([
    { name: 'plain UTF-8', bytes: Buffer.from(clean) },
    { name: 'a byte order mark', bytes: Buffer.from(`\uFEFF${clean}`) },
    { name: 'CRLF', bytes: Buffer.from(clean.replaceAll('\n', '\r\n')) },
    { name: 'UTF-16LE', bytes: Buffer.from(`\uFEFF${clean.replaceAll('\n', '\r\n')}`, 'utf16le') },
    { name: 'UTF-16BE', bytes: Buffer.from(`\uFEFF${clean}`, 'utf16le').swap16() },
    { name: 'empty lines', bytes: Buffer.from(`\n${clean.replaceAll('\n', '\n \n\n')}`) },
    { name: 'an array', bytes: Buffer.from(`[\n${clean.replace('\n', ',\n')}]`) },
  ])('starts the same workflows from a file with $name', async ({ bytes }) => {
    const { run, inputs } = open();
    const cwd = mkdtempSync(join(tmpdir(), 'pulsework-lists-'));
    onTestFinished(() => rmSync(cwd, { recursive: true }));
    writeFileSync(join(cwd, 'list'), bytes);

    expect(await run('start refund --file list', { cwd })).toMatchObject({ code: 0, stdout: 'Started 2 workflows.\n' });
    expect(await inputs()).toEqual({ 'é-1': 1.5, 'r-2': 2 });
  });

  it.each([
    { name: 'invalid JSON', line: '{"id":"x","input":1,}', problem: 'remove the trailing comma' },
    { name: 'an input that the schema rejects', line: '{"id":"x","input":"1"}', problem: 'does not match the schema' },
    { name: 'no input', line: '{"id":"x"}', problem: 'does not match the schema' },
    { name: 'a rounded number', line: '{"id":"x","input":0.12345678901234567890}', problem: 'would be rounded' },
    { name: 'a numeric id', line: '{"id":7,"input":1}', problem: '"id" must be a string' },
    { name: 'an empty id', line: '{"id":"","input":1}', problem: 'non-empty' },
    { name: 'a misspelled field', line: '{"id":"x","inputs":1}', problem: '"inputs" is unknown' },
    { name: 'a bare id', line: '"x"', problem: 'not an object' },
    { name: 'a repeated id', line: lineOf(2), problem: 'is also on line 3' },
  ])('names the line with $name, and starts nothing', async ({ line, problem }) => {
    const { run, records } = open();

    const { code, stderr } = await run('start refund --file -', { stdin: `${listOf(70)}\n\n${line}\n${lineOf(99)}` });

    expect(stderr).toMatch(new RegExp(`^error: line 72: [^]*${problem}[^]*Nothing was started`));
    expect([code, await records()]).toEqual([2, []]);
  });

  it('counts the ids that exist, and does not run an ended workflow again although it has idReuse', async () => {
    const { run, records, work } = open();
    await run('start refund --file -', { stdin: listOf(40) });
    await work();
    const ended = await records();

    const { code, stdout } = await run('start refund --file -', { stdin: listOf(41) });

    expect([code, stdout]).toEqual([0, 'Started 1 workflow. Skipped 40 ids that exist.\n']);
    expect((await records()).filter(({ status }) => status === 'completed')).toEqual(ended);
  });

  it('says how far it came before an interruption, and a repeat starts the others', async () => {
    const { store, begin, run, records } = open();
    const get = store.get.bind(store);
    const first = begin('start refund --file - --json', { stdin: listOf(100) });
    store.get = (...args) => (first.signal(), get(...args));

    const interrupted = await first.done;
    expect([interrupted.code, interrupted.json()]).toMatchObject([130, [{ started: 32, remaining: 68 }]]);
    expect((await run('start refund --file - --json', { stdin: listOf(100) })).json()).toMatchObject([
      { started: 68, existing: 32, remaining: 0 },
    ]);
    expect(await records()).toHaveLength(100);
  });

  it('gives every workflow the attributes, and shows progress on a terminal', async () => {
    const { run, records } = open();

    const { stderr } = await run('start refund --file - --attribute fix=7', { stdin: listOf(2), tty: true });

    expect(stderr).toContain('Checked 1');
    expect(await records()).toMatchObject([{ attributes: { fix: '7' } }, { attributes: { fix: '7' } }]);
  });

  it.each([
    { line: 'refund --file - --dry-run', code: 0, text: 'Would start 2 workflows.' },
    { line: 'refund', code: 2, text: 'either an id or --file' },
    { line: 'refund r-1 --file -', code: 2, text: 'either an id or --file' },
    { line: 'refund r-1 1 --dry-run', code: 2, text: '--dry-run needs --file' },
    { line: 'refund --file - --wait', code: 2, text: 'cannot be used with' },
    { line: 'refund --file - --replace', code: 2, text: 'cannot be used with' },
    { line: 'refund --file missing', code: 2, text: 'missing is not a file' },
    { line: 'refunds --file -', code: 1, text: 'no definition of workflow' },
  ])('starts nothing for `start $line`', async ({ line, code, text }) => {
    const { run, records } = open();

    const result = await run(`start ${line}`, { stdin: listOf(2) });

    expect(result.stdout + result.stderr).toContain(text);
    expect([result.code, await records()]).toEqual([code, []]);
  });
});

describe('`workflows export`', () => {
  it('prints the history of each match on its own line, across pages', async () => {
    const { run, work } = open();
    await run('start refund --file - --attribute day=1', { stdin: `${listOf(110)}\n${lineOf(-1)}` });
    await run('start refund other 5');
    await work();

    const { code, stdout, stderr } = await run('export refund --status completed --attribute day=1 --since 1h');
    const lines = stdout.trimEnd().split('\n');

    expect([code, stderr, lines.length, new Set(lines).size]).toEqual([0, 'Exported 110 workflows.\n', 110, 110]);
    expect(stdout).toContain((await run('export refund r-7')).stdout);
    expect((await run('export refund --status failed')).json()).toMatchObject([{ record: { id: 'r--1' } }]);
    expect((await run('export refund --id other')).json()).toMatchObject([{ record: { input: 5 } }]);
    expect((await run('export refund --until 1h')).stdout).toBe('');
  });

  it('names a workflow that is deleted during the export, prints the others and fails', async () => {
    const { store, run } = open();
    await run('start refund --file -', { stdin: listOf(3) });
    const read = store.read.bind(store);
    store.read = async (key, ...rest) => (key.id === 'r-1' ? undefined : read(key, ...rest));

    const result = await run('export refund --since 1h');

    expect(result).toMatchObject({ code: 1, stderr: expect.stringMatching(/^Skipped: .*r-1.*\nExported 2 /) });
    expect(result.json()).toHaveLength(2);
  });

  it('lets the event loop turn between histories, so that a native driver can free its results', async () => {
    const { store, run } = open();
    await run('start refund --file -', { stdin: listOf(3) });
    const read = store.read.bind(store);
    const events: string[] = [];
    store.read = (...parameters) => {
      events.push('read');
      setImmediate(() => events.push('turn'));
      return read(...parameters);
    };

    await run('export refund --since 1h');

    expect(events).toEqual(['read', 'turn', 'read', 'turn', 'read', 'turn']);
  });

  it('fails without an id or a filter, as when a script passes an empty variable', async () => {
    const { run } = open();
    await run('start refund r-1 5');

    expect(await run('export refund')).toMatchObject({ code: 2, stdout: '' });
    expect((await run('export refund --since 1970-01-01T00:00Z')).json()).toHaveLength(1);
  });

  it('rejects an id beside a filter', async () => {
    expect(await open().run('export refund r-1 --status failed')).toMatchObject({ code: 2, stdout: '' });
  });
});
