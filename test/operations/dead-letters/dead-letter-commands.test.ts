// The `dead-letters` commands and the API against the development server.
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { retry, success } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { wire } from 'pulsework/wire';
import { beforeEach, expect, it } from 'vitest';
import { serveBroker } from '../../../src/pulsar/server/broker-server.js';
import { DEAD_LETTER_CASES } from '../../support/fixtures/dead-letter-cases.js';
import { DeadLetterWorld, listAll, numbersOf, until } from '../../support/fixtures/dead-letter-world.js';
import { startCli, type CliResult, type CliSetup, type RunningCli } from '../../support/fixtures/run-cli.js';

let world: DeadLetterWorld;
let serviceUrl: string;
let cwd: string;

beforeEach(async ({ onTestFinished }) => {
  const server = await serveBroker(embedded().broker, {});
  serviceUrl = server.serviceUrl;
  world = new DeadLetterWorld(() => wire({ serviceUrl }));
  cwd = mkdtempSync(join(tmpdir(), 'pulsework-dead-letters-'));
  onTestFinished(async () => {
    await server.close();
    rmSync(cwd, { recursive: true });
  });
});

function start(line: string, setup: CliSetup = {}): RunningCli {
  const defaults = { cwd, config: { handlers: [world.handler()] } };
  return startCli(['dead-letters', ...line.split(' '), '--url', serviceUrl], { ...defaults, ...setup });
}

const run = (line: string, setup?: CliSetup): Promise<CliResult> => start(line, setup).done;
const remaining = async (): Promise<number[]> => numbersOf(await listAll(world.letters()));
const firstId = async (): Promise<string> => (await listAll(world.letters()))[0]!.id;

it.each(DEAD_LETTER_CASES)('dead letter operations over the wire transport: %s', (_, check) => check(world));

it('the dead-letters commands list, group and show messages with control characters escaped', async () => {
  await world.store(3, {
    properties: { 'pulsework-reason': 'bad\u001b[2J', 'pulsework-stack': 'Error\u0007\n  at f' },
  });

  const list = await run('list --limit 2');
  const groups = await run('groups');
  const show = await run(`show ${await firstId()}`);

  expect(list.stdout).toMatch(/1970-01-01T00:00:02Z +charge +poison +k1 +bad\\u001b\[2J\n$/);
  expect(list.stderr).toContain('Stopped after 2 dead letters');
  expect(groups.stdout).toMatch(/\n2 +charge +poison .* even .*\n1 +charge/);
  expect(show.stdout).toMatch(/Payload +\{"n":0\}\n\nError\\u0007\n {2}at f/);
});

it('dead-letters list works without handlers, given a topic and a subscription', async () => {
  await world.store(2);

  const result = await run('list --topic orders-billing-DLQ --subscription billing --key k1 --json', { config: {} });

  expect(result.json()).toMatchObject([{ handler: 'charge', payload: { n: 1 } }]);
});

it('the dead-letters commands select the letters of every --key', async () => {
  await world.store(5);

  expect((await run('list --key k0 --key k3 --json')).json()).toMatchObject([{ key: 'k0' }, { key: 'k3' }]);
  expect(await run('purge --key k0 --key k3 --yes')).toMatchObject({ code: 0 });
  expect(await run('redrive --key k1 --key k4 --yes')).toMatchObject({ code: 0 });
  expect(await remaining()).toEqual([2]);
});

it.each([
  { name: 'an empty list', query: { keys: [] }, problem: 'one or more strings' },
  { name: 'an unset list', query: { keys: undefined }, problem: 'no filter has a value' },
  { name: 'a list beside one key', query: { key: 'k0', keys: ['k1'] }, problem: 'not both' },
])('a purge by keys rejects $name', async ({ query, problem }) => {
  await world.store(2);

  await expect(world.letters().purge(query)).rejects.toThrow(problem);
  expect(await remaining()).toEqual([0, 1]);
});

it('dead-letters export writes complete messages and never overwrites a file', async () => {
  await world.store(2);

  const printed = await run('export');
  await run('export --output letters.ndjson');
  const second = await run('export --output letters.ndjson --limit 1');

  expect(printed.json()).toMatchObject([{ bytes: { base64: btoa('{"n":0}') } }, { key: 'k1' }]);
  expect(readFileSync(join(cwd, 'letters.ndjson'), 'utf8')).toBe(printed.stdout);
  expect(second.code).toBe(2);
});

it.each([
  ['purge --yes', {}, 2, 'nothing is selected'],
  ['purge --limit 1 --yes', {}, 2, 'nothing is selected'],
  ['purge --all', {}, 2, 'permanently delete 2 dead letters'],
  ['redrive', { tty: true, stdin: 'n\n' }, 1, 'redrive 2 dead letters by running the handler'],
  ['redrive --dry-run --yes', {}, 0, 'Would redrive 2 dead letters'],
  ['redrive --payload {} --yes', {}, 2, 'exactly one id'],
  ['redrive 1:1:-1 --payload { --yes', {}, 2, 'as JSON: line 1, column 2'],
  ['redrive --via retry-topic --yes', {}, 1, 'has no retry topic'],
  ['purge 99:99:-1 --yes', {}, 1, 'no matching dead letter'],
  ['purge charge --yes', {}, 2, 'message id must be'],
  ['purge --key k0 --key k1 --key other --dry-run', {}, 0, 'Would permanently delete 2 dead letters'],
  ['redrive --handler charge --handler other --yes', {}, 2, '--handler is given more than once'],
  ['purge --all --key k0 --yes', {}, 2, '--all selects every letter'],
  ['import -', {}, 0, 'the export is empty'],
  ['import missing.ndjson', {}, 2, 'cannot read the export'],
  ['import -', { stdin: '\n{"n":1}' }, 2, 'line 2: this is not a dead letter'],
  ['export 99:99:-1', {}, 1, 'found no matching dead letter for 1 of the ids'],
  ['export 99:99:-1 --output out.ndjson', {}, 1, 'found no matching dead letter for 1 of the ids'],
  ['show 99:99:-1', {}, 1, 'found no dead letter'],
])('dead-letters "%s" with %j runs no handler and deletes no dead letter', async (line, setup, code, text) => {
  await world.store(2);

  const result = await run(line, setup);

  expect(result.stdout + result.stderr).toContain(text);
  expect([result.code, world.runs, await remaining()]).toEqual([code, [], [0, 1]]);
});

it('dead-letters purge deletes only the messages that its prompt counted', async () => {
  await world.store(3);
  const stdin = new PassThrough();
  const purge = start('purge --all', { tty: true, stdin });
  await until(() => purge.output.stderr.includes('[y/N]'));
  await world.store(1);

  stdin.end('y\n');

  expect((await purge.done).stdout).toBe('Purged 3 dead letters.\n');
  expect(await remaining()).toEqual([0]);
});

it('dead-letters redrive replaces a payload with the contents of a UTF-16 file', async () => {
  await world.store(2);
  writeFileSync(join(cwd, 'fixed.json'), '\uFEFF{\r\n"n": 9}\r\n', 'utf16le');

  const { code, stdout } = await run(`redrive ${await firstId()} --payload-file fixed.json --yes`);

  expect([code, stdout]).toEqual([0, 'Redrove 1 dead letter.\n']);
  expect([numbersOf(world.runs), await remaining()]).toEqual([[9], [1]]);
});

it('dead-letters redrive prints why a message fails again, and does not delete the dead letter when interrupted', async () => {
  await world.store(1);
  world.outcome = () => retry('bank is down');

  const failed = await run('redrive --attempts 1 --yes --json');
  const waiting = start('redrive --yes');
  await until(() => waiting.output.stderr.includes('will run again in 1 s: bank is down'));
  waiting.signal();

  expect([failed.code, failed.json()]).toMatchObject([1, [{ failed: 1 }]]);
  expect([(await waiting.done).code, await remaining()]).toEqual([130, [0]]);
});

it('dead-letters purge lists the failure reasons with their counts before it asks for confirmation', async () => {
  await world.store(2, { properties: { 'pulsework-reason': 'gateway answered 503' } });
  await world.store(1, { properties: { 'pulsework-reason': 'test card' } });

  const { stderr } = await run('purge --handler charge', { tty: true, stdin: 'n\n' });

  expect(stderr).toMatch(/ {2}2 {2}gateway answered 503\n {2}1 {2}test card\nThis will permanently delete 3/);
});

it.each(['purge --all --yes', 'purge --handler charge --yes'])(
  'dead-letters "%s" purges every dead letter',
  async (line) => {
    await world.store(2);

    expect([(await run(line)).code, await remaining()]).toEqual([0, []]);
  },
);

it('dead-letters import undoes a purge', async () => {
  await world.store(3);
  await run('export --output letters.ndjson');
  await run('purge --fingerprint even --yes');

  const { code, stdout } = await run('import letters.ndjson');

  expect([code, stdout]).toEqual([0, 'Imported 2 dead letters. Skipped 1 that is already there.\n']);
  expect(await remaining()).toEqual([1, 0, 2]);
});

it('dead-letters import mentions no skipped letters if all are new', async () => {
  await world.store(2);
  await run('export --output purged.ndjson');
  await run('purge --all --yes');

  expect((await run('import purged.ndjson')).stdout).toBe('Imported 2 dead letters.\n');
});

it('dead-letters redrive leaves no unfinished line on the terminal while a handler runs', async () => {
  await world.store(2);
  const unfinishedLines: string[] = [];
  const redrive = start('redrive --yes --rate 5', { tty: true });
  world.outcome = () => {
    unfinishedLines.push(redrive.output.stderr.split('\n').at(-1)!);
    return success();
  };

  await redrive.done;

  expect(unfinishedLines).toEqual(['', '']);
});

it('--fingerprint accepts a fingerprint with a line break, as "groups" prints it', async () => {
  await world.store(2, { properties: { 'pulsework-fingerprint': 'invalid:\nstreet' } });
  expect((await run('groups')).stdout).toContain('invalid:\\nstreet');

  expect((await run('purge --fingerprint invalid:\\nstreet --yes')).stdout).toBe('Purged 2 dead letters.\n');
});

it('the commands accept the id of the original message, which the log shows', async () => {
  await world.fail([world.handler()], 3);
  const { id, originId } = (await listAll(world.letters()))[1]!;

  expect((await run(`list --json --search ${originId}`)).json()).toMatchObject([{ id }]);
  expect((await run(`show ${originId} --json`)).json()).toMatchObject([{ id }]);
  expect((await run(`redrive ${originId} --yes`)).code).toBe(0);
  expect(await remaining()).toEqual([0, 2]);
});
