// The connection settings that `pulsework run --client official` passes to the adapter, or rejects.
import { generateKeyPairSync, type KeyObject } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { rootCertificates } from 'node:tls';
import { afterAll, expect, it } from 'vitest';
import { toPulsarOptions } from '../../../../src/tools/cli/official-transport.js';
import {
  basicAuthentication,
  tlsAuthentication,
  tokenFileAuthentication,
  type WireOptions,
} from '../../../../src/wire.js';

const serviceUrl = 'pulsar+ssl://127.0.0.1:6651';
const folder = mkdtempSync(join(tmpdir(), 'pulsework-official-'));
afterAll(() => rmSync(folder, { recursive: true }));

function writeFile(name: string, text: string): string {
  writeFileSync(join(folder, name), text);
  return join(folder, name);
}

const ca = rootCertificates[0]!;
const pemOf = ({ privateKey }: { privateKey: KeyObject }) => privateKey.export({ type: 'pkcs8', format: 'pem' });
const caFile = writeFile('ca.pem', ca);

it('passes on the TLS files, the timeouts and the listener, and leaves out what tunes the built-in client', async () => {
  const shared = { serviceUrl, connectTimeoutMs: 1_000, operationTimeoutMs: 2_000, listenerName: 'external' };
  const options = await toPulsarOptions({ ...shared, tls: { caFile, verifyHostName: false }, keepAliveMs: 5_000 });

  expect(options).toEqual({ ...shared, tls: { trustCertsFilePath: caFile, validateHostname: false } });
});

it('leaves out certificates that are meant for the admin API', async () => {
  const plain = 'pulsar://127.0.0.1:6650';

  expect(await toPulsarOptions({ serviceUrl: plain, adminUrl: 'https://127.0.0.1:8443', tls: { ca } })).toEqual({
    serviceUrl: plain,
  });
});

it('reads a token file again for each connection', async () => {
  const path = writeFile('token', 'first\n');
  const { authentication } = await toPulsarOptions({ serviceUrl, authentication: tokenFileAuthentication(path) });
  const { token } = authentication as { readonly token: () => Promise<string> };

  expect(await token()).toBe('first');
  writeFile('token', 'second\n');
  expect(await token()).toBe('second');
});

it('authenticates with the certificate and key of the TLS files', async () => {
  // OpenSSL compares a key only with a certificate of the same algorithm.
  const tls = { certFile: caFile, keyFile: writeFile('key.pem', pemOf(generateKeyPairSync('ed25519'))) };
  const { authentication } = await toPulsarOptions({ serviceUrl, tls, authentication: tlsAuthentication() });

  expect(authentication).toEqual({ method: 'tls', certificatePath: tls.certFile, privateKeyPath: tls.keyFile });
});

it('accepts an empty certificate text, which an unset variable may produce', async () => {
  expect(await toPulsarOptions({ serviceUrl, tls: { ca: '' } })).toEqual({ serviceUrl, tls: {} });
});

it('passes on a password that contains a colon', async () => {
  const credentials = { username: 'billing', password: 'a:b' };
  const { authentication } = await toPulsarOptions({ serviceUrl, authentication: basicAuthentication(credentials) });

  expect(authentication).toEqual({ method: 'basic', ...credentials });
});

it.each<{ name: string; settings: Partial<WireOptions>; error: string }>([
  { name: 'a certificate as text', settings: { tls: { ca } }, error: 'replace "tls.ca" with "tls.caFile"' },
  { name: 'a passphrase', settings: { tls: { passphrase: 'secret' } }, error: 'cannot use a passphrase' },
  {
    name: 'encryption keys',
    settings: { encryptionKeys: { orders: pemOf(generateKeyPairSync('rsa', { modulusLength: 1_024 })) } },
    error: 'cannot decrypt messages',
  },
  { name: 'a missing file', settings: { tls: { caFile: join(folder, 'missing.pem') } }, error: 'missing.pem' },
  { name: 'an HTTP URL', settings: { serviceUrl: 'http://127.0.0.1:8080' }, error: 'use pulsar:// or pulsar+ssl://' },
  {
    name: 'a custom authentication',
    settings: { authentication: { method: 'athenz', data: () => '' } },
    error: 'cannot use "athenz" authentication',
  },
])('rejects $name', async ({ settings, error }) => {
  await expect(toPulsarOptions({ serviceUrl, ...settings })).rejects.toThrow(error);
});
