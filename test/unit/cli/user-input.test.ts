// Commands read the files, configs and names that users give them, or say why they cannot.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { defineHandler, success, topic } from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { readEnvFile } from '../../../src/cli/env-file.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { callApi } from '../../support/dashboard-api.js';
import { runCli, startCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';

const charge = { name: 'charge', source: 'orders', subscription: 'billing', handle: () => success() };
const utf16 = (text: string): Buffer => Buffer.from(text, 'utf16le');

function saved(name: string, contents: string | Buffer): string {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-input-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, name), contents);
  return join(folder, name);
}

describe('a .env file', () => {
  it.each<[string, string | Buffer]>([
    ['a byte order mark', '\uFEFFA=1\r\nB=é\r\n'],
    ['a byte order mark on a later line', 'A=1\n\uFEFFB=é'],
    ['UTF-16', utf16('\uFEFFA=1\r\nB=é\r\n')],
    ['big-endian UTF-16 without a mark', utf16('A=1\nB=é').swap16()],
    ['carriage returns only', 'A=1\rB=é\r'],
    ['a line of spaces', 'A=1\n   \nB=é'],
    ['tabs and no-break spaces', '\tA\t=\u00A01 \n\u00A0B = é\t'],
    ['export, a colon and a bare name', 'export A=1\nC\nB: é'],
    ['comments', '  # it\'s\nA=1 # one\nB="é" # "two"\n#B=3'],
    ['a Latin-1 comment', Buffer.concat([Buffer.from('# é\n', 'latin1'), Buffer.from('A=1\nB=é')])],
  ])('is parsed into the expected variables when it uses %s', (_, contents) => {
    expect(readEnvFile(saved('.env', contents))).toEqual({ A: '1', B: 'é' });
  });

  it('may contain empty, quoted and multi-line values', () => {
    const text = 'A=\nB= # none\nC="a\\nb \\"c\\""\nD=\'x\n  \n#y\'\nE={"a":"b=c"}\nF=`it\'s`\nG="C:\\dir\\"\n';

    expect(readEnvFile(saved('.env', text))).toEqual({
      A: '',
      B: '',
      C: 'a\nb "c"',
      D: 'x\n  \n#y',
      E: '{"a":"b=c"}',
      F: "it's",
      G: 'C:\\dir\\',
    });
  });

  it.each<[string, string | Buffer, string]>([
    ['a PowerShell assignment', 'A=1\n$env:B="secret"', 'expected NAME=value'],
    ['a missing quote', 'A=1\nB="secret\nC="3"', 'expected NAME=value'],
    ['a Latin-1 value', Buffer.from('A=1\nB=secreté', 'latin1'), 'it is not UTF-8'],
    ['appended UTF-16', Buffer.concat([Buffer.from('A=1\n'), utf16('B=secret\r\n')]), 'it is not UTF-8'],
  ])('is rejected for %s, by line number and without the value', (_, contents, problem) => {
    const read = (): unknown => readEnvFile(saved('.env', contents));

    expect(read).toThrow(`.env, line 2: ${problem}`);
    expect(read).not.toThrow('secret');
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

  for (const line of ['explain', 'explain --asyncapi', 'publish clicks -d 1', 'tail clicks --no-follow'])
    expect(await runCli(line.split(' '), setup)).toMatchObject({ code: 0, stderr: '' });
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
