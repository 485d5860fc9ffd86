// Commands read the files, configs and names that users give them, or say why they cannot.
import { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { defineHandler, success, topic } from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import type { PulseworkConfig } from 'pulsework/operations';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import { defineWorkflow } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { readEnvFile } from '../../src/tools/cli/env-file.js';
import { closedAfterTest } from '../support/closed-after-test.js';
import { callApi } from '../support/dashboard-api.js';
import { runCli, startCli, type CliSetup } from '../support/fixtures/run-cli.js';
import { startDevBroker } from '../support/servers/dev-broker.js';

const charge = { name: 'charge', source: 'orders', subscription: 'billing', handle: () => success() };
const failOnWarning = (message: string): never => expect.fail(message);
const utf16 = (text: string): Buffer => Buffer.from(text, 'utf16le');

function saved(name: string, contents: string | Buffer): string {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-input-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, name), contents);
  return join(folder, name);
}

function workflowsConfig(path = saved('workflows.db', '')): NonNullable<PulseworkConfig['workflows']> {
  const order = defineWorkflow({ name: 'order', version: 1, input: z.any(), run: async () => undefined });
  return { store: closedAfterTest(sqliteWorkflowStore({ path })), definitions: [order] };
}

describe('a .env file', () => {
  it.each<[string, string | Buffer]>([
    ['a byte order mark', '\uFEFFA=1\r\nB=é\r\n'],
    ['a byte order mark on a later line', 'A=1\n\uFEFFB=é'],
    ['UTF-16', utf16('\uFEFFA=1\r\nB=é\r\n')],
    ['big-endian UTF-16', utf16('\uFEFFA=1\nB=é').swap16()],
    ['carriage returns only', 'A=1\rB=é\r'],
    ['a line of spaces', 'A=1\n   \nB=é'],
    ['tabs and no-break spaces', '\tA\t=\u00A01 \n\u00A0B = é\t'],
    ['export, a colon and a bare name', 'export A=1\nC\nB: é'],
    ['comments', '  # it\'s\nA=1 # one\nB="é" # "two"\n#B=3'],
  ])('is parsed into the expected variables when it uses %s', async (_, contents) => {
    expect(await readEnvFile(saved('.env', contents), failOnWarning)).toEqual({ A: '1', B: 'é' });
  });

  it('may contain empty, quoted and multi-line values', async () => {
    const text = 'A=\nB= # none\nC="a\\nb \\"c\\""\nD=\'x\n  \n#y\'\nE={"a":"b=c"}\nF=`it\'s`\nG="C:\\dir\\"\n';

    expect(await readEnvFile(saved('.env', text), failOnWarning)).toEqual({
      A: '',
      B: '',
      C: 'a\nb \\"c\\"',
      D: 'x\n  \n#y',
      E: '{"a":"b=c"}',
      F: "it's",
      G: 'C:\\dir\\',
    });
  });

  it.each(['# the "main" queue', 'C = "x"', 'C={"a":1}'])(
    'ends a quoted path with a backslash before %s',
    async (line) => {
      const settings = await readEnvFile(saved('.env', `A="C:\\data\\"\nB=1\n${line}\n`), failOnWarning);

      expect(settings).toMatchObject({ A: 'C:\\data\\', B: '1' });
    },
  );

  it.each([
    ['a password', "A='C:\\data\\'\nB=staging\nC='#secret'"],
    ['an apostrophe', "A='C:\\data\\' # logs\nB=staging\n# the workers'"],
    ['a value on several lines', 'A="C:\\data\\"\nB=staging\nC="\nsecret\n"'],
  ])('is rejected if a path with a backslash would take in the settings up to %s', async (_, text) => {
    const path = saved('.env', `# Paths\n${text}\n`);

    await expect(readEnvFile(path, failOnWarning)).rejects.toThrow(/\.env, line 2: .* remove the backslash/);
  });

  it('may contain a value whose first line ends with another kind of quote', async () => {
    const json = '{"size": "5\\"\n, "b": 1}';

    expect(await readEnvFile(saved('.env', `A='${json}'\nB=1`), failOnWarning)).toEqual({ A: json, B: '1' });
  });

  it('keeps the setting after a name that ends its line with a colon', async () => {
    const text = 'Pulsar:\nBroker:\nA=1\nB="Pulsar:\nPulsar:\n  url: x"\n';

    expect(await readEnvFile(saved('.env', text), failOnWarning)).toEqual({
      Pulsar: '',
      Broker: '',
      A: '1',
      B: 'Pulsar:\nPulsar:\n  url: x',
    });
  });

  it('may contain a key that spans lines', async () => {
    const key = '-----BEGIN KEY-----\nab+/\ncd==\n-----END KEY-----';

    expect(await readEnvFile(saved('.env', `KEY="${key}"\nB=1`), failOnWarning)).toEqual({ KEY: key, B: '1' });
  });

  it.each([
    ['a semicolon after quotes', 'B="secret";', '"secret";'],
    ['a missing quote', 'B="secret', '"secret'],
  ])('keeps the quotes of a value with %s', async (_, line, B) => {
    expect(await readEnvFile(saved('.env', `A=1\n${line}\nC="3"\n`), failOnWarning)).toEqual({ A: '1', B, C: '3' });
  });

  it.each([
    ['a shell command', 'set +a secret'],
    ['a comment with a semicolon', '; B=secret'],
    ['a comment with slashes', '//B=secret'],
    ['a variable of Pulsework in such a comment', '// PULSAR_URL=secret'],
    ['a PowerShell assignment', '$env:B="secret"'],
    ["another tool's name", 'Logging:Level=secret'],
    ['a name with an accent', 'CAFÉ = secret'],
    ['a heading without ASCII', '数据库'],
  ])('keeps its other settings and warns about %s, by line number and without the value', async (_, line) => {
    const warnings: string[] = [];

    const settings = await readEnvFile(saved('.env', `A=1\n${line}\nC="3"\n`), (message) => warnings.push(message));

    expect(settings).toEqual({ A: '1', C: '3' });
    expect(warnings).toEqual([expect.stringContaining('.env, line 2: ignored; expected NAME=value')]);
    expect(warnings.join()).not.toContain('secret');
  });

  it.each([
    ['cmd', 'set PULSEWORK_NAMESPACE=secret', 'PULSEWORK_NAMESPACE'],
    ['PowerShell', '$env:PULSAR_URL="secret"', 'PULSAR_URL'],
    ['a page with a zero-width space', '\u200bDATABASE_URL=secret', 'DATABASE_URL'],
    ['a page with a soft hyphen', 'PULSE\u00adWORK_NAMESPACE=secret', 'PULSEWORK_NAMESPACE'],
    ['a Dockerfile', 'ENV PULSAR_TOKEN secret', 'PULSAR_TOKEN'],
  ])('is rejected, without the value, if a line from %s names a variable of Pulsework', async (_, line, name) => {
    const failure = await readEnvFile(saved('.env', `A=1\n${line}\n`), failOnWarning).catch(String);

    expect(failure).toContain(`.env, line 2 names ${name}, but cannot be read`);
    expect(failure).not.toContain('secret');
  });

  it.each<[string, Buffer[]]>([
    ['a Latin-1 value', [Buffer.from('B=café', 'latin1')]],
    ['a Latin-1 comment', [Buffer.from('# é\nB=1', 'latin1')]],
    ['UTF-16 without a mark', [utf16('B=staging')]],
    ['appended UTF-16', [Buffer.from('A=1\n'), utf16('B=staging\r\n')]],
    ['UTF-16 and an even number of appended UTF-8 bytes', [utf16('\uFEFFA=1\r\n'), Buffer.from('B=staging\n')]],
    ['UTF-16 and an odd number of appended UTF-8 bytes', [utf16('\uFEFFA=1\r\n'), Buffer.from('B=staging\r\n')]],
  ])('is rejected, with its name and a remedy, if it has %s', async (_, parts) => {
    const path = saved('.env', Buffer.concat(parts));

    await expect(readEnvFile(path, failOnWarning)).rejects.toThrow(/\.env.* save .*as UTF-8/);
  });
});

describe('`init` in a folder with a Latin-1 file', () => {
  it('rejects a package.json, and changes nothing', async () => {
    const contents = Buffer.from('{ "description": "café" }', 'latin1');
    const path = saved('package.json', contents);

    const result = await runCli(['init'], { cwd: dirname(path) });

    expect(result).toMatchObject({ code: 2, stderr: expect.stringContaining('package.json: it is not UTF-8') });
    expect(readdirSync(dirname(path))).toEqual(['package.json']);
    expect(readFileSync(path)).toEqual(contents);
  });

  it('accepts a tsconfig.json, which it only searches', async () => {
    const contents = Buffer.from('// café\n{ "compilerOptions": { "experimentalDecorators": true } }', 'latin1');

    const result = await runCli(['init'], { cwd: dirname(saved('tsconfig.json', contents)) });

    expect(result).toMatchObject({ code: 0, stderr: expect.not.stringContaining('tsconfig.json') });
  });
});

it.each([
  'dead-letters list --limit 20 --limit 100 --namespace acme/dev --namespace public/default --key a --key a',
  'dead-letters purge --all --dry-run --url pulsar://127.0.0.1:1 --url URL',
  'dead-letters import - --subscription a --subscription b --config missing.mjs --config CONFIG',
  'workflows cancel-all order --dry-run --namespace acme/dev --namespace public/default',
])('a later option overrides an earlier one in `%s`', async (line) => {
  const { serviceUrl } = closedAfterTest(await startDevBroker());
  const values: Record<string, string> = { URL: serviceUrl, CONFIG: saved('config.mjs', 'export default {};') };
  const config = { handlers: [defineHandler(charge)], workflows: workflowsConfig() };

  const args = line.split(' ').map((word) => values[word] ?? word);
  expect(await runCli(args, { env: { PULSAR_URL: serviceUrl }, config })).toMatchObject({ code: 0 });
});

describe('the JSON input of a workflow', () => {
  async function start(stdin: string | Buffer): Promise<{ code: number; stderr: string; input: unknown }> {
    const env = { PULSAR_URL: closedAfterTest(await startDevBroker()).serviceUrl };
    const path = saved('workflows.db', '');
    const setup = (): CliSetup => ({ env, config: { workflows: workflowsConfig(path) }, stdin });
    const { code, stderr } = await runCli(['workflows', 'start', 'order', 'o-1', '-'], setup());
    const { stdout } = await runCli(['workflows', 'show', 'order', 'o-1'], setup());
    return { code, stderr, input: /^input: (.*)$/m.exec(stdout)?.[1] };
  }

  it.each<[string | Buffer, string]>([
    [utf16('\uFEFF{"name":\r\n"José"}\r\n'), '{"name":"José"}'],
    ['{"id":1234567890123456789}', '{"id":{"$pulsework":"bigint","value":"1234567890123456789"}}'],
    ['9007199254740993.0', '{"$pulsework":"bigint","value":"9007199254740993"}'],
    ['[0.10000000000000001,19.90,1e21]', '[0.1,19.9,1e+21]'],
  ])('arrives with the value that was written (%#)', async (stdin, input) => {
    expect(await start(stdin)).toMatchObject({ code: 0, input });
  });

  it.each<[string | Buffer, string]>([
    [Buffer.from('{\n"name":"José"}', 'latin1'), 'line 2: it is not UTF-8'],
    ['{"a":[1.000000000000000001]}', 'a.0 would be rounded'],
    ['{"a":1e999}', 'a would be rounded'],
    ['{"a":1,}', 'remove the trailing comma'],
    ['{"at":{"$pulsework":"Date","value":"2025-02-30"}}', 'at is not a valid date'],
  ])('is rejected with the place and the reason (%#)', async (stdin, problem) => {
    expect(await start(stdin)).toEqual({ code: 2, stderr: expect.stringContaining(problem), input: undefined });
  });

  it('keeps a 64-bit id in a schedule', async () => {
    const setup = { config: { workflows: workflowsConfig() } };
    const line = 'schedules set order s --every 1h --json --input {"id":1234567890123456789}';

    expect((await runCli(line.split(' '), setup)).stdout).toContain('{"id":1234567890123456789}');
  });
});

it('a config file in UTF-16 is rejected with the advice to save it as UTF-8', async () => {
  const result = await runCli(['explain', '--config', saved('config.mjs', utf16('\uFEFFexport default {};'))]);

  expect(result).toMatchObject({ code: 2, stderr: expect.stringContaining('save it as UTF-8') });
});

it('`publish` warns if the topic does not exist and no handler uses it, and suggests the closest topic name', async () => {
  const { serviceUrl, broker } = closedAfterTest(await startDevBroker());
  broker.createSubscription('invoices', 'other-service');
  const audit = defineHandler({ ...charge, name: 'audit', source: { pattern: /events-.*/ } });
  const setup = { env: { PULSAR_URL: serviceUrl }, config: { handlers: [defineHandler(charge), audit] } };
  const warning = async (name: string) => (await runCli(['publish', name, '-d', '1'], setup)).stderr;

  expect(await warning('ordres')).toContain('did you mean persistent://public/default/orders?');
  expect(await warning('invoice')).toContain('did you mean persistent://public/default/invoices?');
  expect(await warning('unrelated')).toContain('check its name and namespace');
  for (const name of ['orders', 'invoices', 'events-eu']) expect(await warning(name)).toBe('');
});

it('`explain`, `publish` and `tail` accept a config with compression, batching, encryption and priority options', async () => {
  const clicks = topic('clicks', { producer: { compression: 'lz4', batching: true } });
  const payments = topic('payments', { producer: { encryptWith: ['billing'] } });
  const handlers = [defineHandler({ ...charge, consumer: { priorityLevel: 1 }, publishes: [clicks, payments] })];
  const setup = { env: { PULSAR_URL: closedAfterTest(await startDevBroker()).serviceUrl }, config: { handlers } };

  for (const line of ['explain', 'explain --asyncapi', 'publish clicks -d 1', 'tail clicks --no-follow']) {
    expect(await runCli(line.split(' '), setup)).toMatchObject({ code: 0, stderr: '' });
  }
});

it.each([
  [true, [], true],
  [true, ['--no-read-only'], false],
  [false, ['--read-only'], true],
  [false, [], false],
])(
  'with readOnly %s in the config and the flags %j, `dashboard` serves a session with readOnly %s',
  async (given, flags, readOnly) => {
    const env = { PULSAR_URL: closedAfterTest(await startDevBroker()).serviceUrl };
    const onStop = vi.fn<() => void>();
    const config = { handlers: [defineHandler(charge)], plugins: [dashboard({ readOnly: given })], onStop };
    const command = startCli(['dashboard', '--port', '0', ...flags], { env, config });
    const [signInUrl] = await vi.waitUntil(() => /(?<=Dashboard at )\S+/.exec(command.output.stdout), 60_000);

    const session = await callApi({ signInUrl }, 'session');
    command.signal();
    await command.done;

    expect(session).toMatchObject({ body: { readOnly } });
    expect(onStop).toHaveBeenCalledTimes(readOnly ? 0 : 1);
  },
);

it('`publish` uses the validator of a partition that a handler declares', async () => {
  const { serviceUrl, broker } = closedAfterTest(await startDevBroker());
  broker.createPartitionedTopic('names', 2);
  const source = topic('names-partition-1', { payload: z.string() });
  const handlers = [defineHandler({ name: 'greet', source, subscription: 'greet', handle: () => success() })];
  const setup = { env: { PULSAR_URL: serviceUrl }, config: { handlers } };
  const exitCodeFor = async (json: string) => (await runCli(['publish', source.name, '-d', json], setup)).code;

  expect([await exitCodeFor('"Ada"'), await exitCodeFor('1')]).toEqual([0, 2]);
});

it.each(['list', 'cancel-all order --dry-run', 'retry-all order --dry-run'])(
  '`workflows %s` warns only about an attribute that is given two values',
  async (command) => {
    const { serviceUrl } = closedAfterTest(await startDevBroker());
    const attributes = ['r=eu', 'tier=1', 'r=us', 'tier=1', 'constructor=a'].flatMap((each) => ['--attribute', each]);
    const setup = { env: { PULSAR_URL: serviceUrl }, config: { workflows: workflowsConfig() } };

    const { code, stderr } = await runCli(['workflows', ...command.split(' '), ...attributes], setup);

    expect(code).toBe(0);
    expect(stderr.match(/warning: .*/g)).toEqual([
      'warning: r=us replaces r=eu, because a name can have only one value',
    ]);
  },
);
