// Environment variables, credential files and HTTPS lookups, against local servers.
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { resolveOAuth2Options } from '../../../../src/pulsar/client/authentication/oauth2-options.js';
import { tokenFileAuthentication, wireFromEnv } from '../../../../src/wire.js';
import { closedAfterTest } from '../../../support/closed-after-test.js';
import { WireServer } from '../../../support/fakes/wire-server.js';
import { TestAuthority } from '../../../support/fixtures/test-certificates.js';
import { skipWithoutProgram } from '../../../support/programs.js';

const folder = mkdtempSync(join(tmpdir(), 'pulsework-env-'));
const authority = new TestAuthority();
afterAll(() => {
  authority.remove();
  rmSync(folder, { recursive: true });
});

function file(name: string, contents: string | Buffer): string {
  writeFileSync(join(folder, name), contents);
  return join(folder, name);
}

const PULSAR_URL = 'pulsar+ssl://127.0.0.1:6651';

it.each([
  [{ PULSAR_URL: '' }, 'PULSAR_URL is not set'],
  [{ PULSAR_URL: 'localhost:6650' }, 'PULSAR_URL must look like'],
  [{ PULSAR_TOKEN: 't', PULSAR_OAUTH2_CLIENT_ID: 'c' }, 'PULSAR_TOKEN and PULSAR_OAUTH2_* are set'],
  [{ PULSAR_TOKEN_FILE: join(folder, 'missing') }, 'ENOENT'],
  [{ PULSAR_TOKEN_FILE: 'eyJhbGciOi.e30.c2ln' }, 'expected a file path'],
  [{ PULSAR_TLS_CERT_FILE: 'client.pem' }, 'must be set together'],
  [{ PULSAR_TLS_CA_FILE: file('der', Buffer.of(48, 130)) }, 'is not a complete PEM file'],
  [{ PULSAR_TOKEN_FILE: file('damaged', Buffer.from('token', 'utf16le')) }, 'damaged is not UTF-8 text'],
])('wireFromEnv rejects invalid environment variables (case %#)', (env, problem) => {
  expect(() => wireFromEnv({}, { PULSAR_URL, ...env })).toThrow(problem);
});

it('a token file is read again on each use, in UTF-8 or UTF-16', async () => {
  const authentication = tokenFileAuthentication(file('token', '\uFEFFfirst\r\n'));
  expect(await authentication.data()).toBe('first');
  file('token', Buffer.from('\uFEFFsecond\r\n', 'utf16le'));
  expect(await authentication.data()).toBe('second');
});

it('an OAuth2 key file may start with a byte order mark', () => {
  const keyFile = '\uFEFF{"client_id":"id","client_secret":"secret","issuer_url":"https://localhost"}';
  expect(resolveOAuth2Options({ keyFile })).toMatchObject({ clientId: 'id', clientSecret: 'secret' });
});

it('the next connection uses rotated TLS files, and ignores a half-written file', async (context) => {
  skipWithoutProgram(context, 'openssl');
  const server = closedAfterTest(await WireServer.start({}, authority.issue()));
  const env = { PULSAR_URL: server.url, PULSAR_TLS_CA_FILE: file('ca', authority.selfSigned().cert) };
  const transport = closedAfterTest(wireFromEnv({}, env));
  await expect(transport.publisher('t')).rejects.toMatchObject({ code: 'CERTIFICATE_UNTRUSTED' });

  file('ca', `\uFEFF${authority.ca.replaceAll('\n', '\r\n')}`);
  await expect(transport.publisher('t')).resolves.toBeDefined();

  const later = closedAfterTest(wireFromEnv({}, env));
  file('ca', authority.ca.slice(0, 100));
  await expect(later.publisher('t')).resolves.toBeDefined();
});

it('the client authenticates an HTTPS lookup and then connects over TLS', async (context) => {
  skipWithoutProgram(context, 'openssl');
  const identity = authority.issue();
  const broker = closedAfterTest(await WireServer.start({}, identity));
  const web = createServer(identity, ({ headers }, response) => {
    response
      .writeHead(headers.authorization === 'Bearer valid' ? 200 : 401)
      .end(JSON.stringify({ brokerUrlTls: broker.url }));
  });
  await once(closedAfterTest(web).listen(0, '127.0.0.1'), 'listening');
  const env = {
    PULSAR_URL: `https://127.0.0.1:${(web.address() as AddressInfo).port}`,
    PULSAR_TLS_CA_FILE: file('web-ca', authority.ca),
    PULSAR_TOKEN_FILE: file('web-token', 'expired'),
  };
  const transport = closedAfterTest(wireFromEnv({}, env));
  await expect(transport.publisher('t')).rejects.toMatchObject({ code: 'AUTHENTICATION_FAILED' });

  file('web-token', 'valid');
  await transport.publisher('t');
  expect(await broker.command('CONNECT')).toMatchObject({ authMethodName: 'token' });
});
