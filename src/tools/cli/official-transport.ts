// Gives `pulsework run --client official` the connection settings that the other commands use.
import { ConfigurationError } from '../../core/base/errors.js';
import type { Transport } from '../../ports/transport.js';
import { loadOfficialModule } from '../../pulsar/official/official-client.js';
import type { PulsarAuthentication, PulsarOptions } from '../../pulsar/official/pulsar-options.js';
import { pulsar } from '../../pulsar/official/pulsar-transport.js';
import { resolveWireOptions, type WireOptions } from '../../pulsar/client/network/wire-options.js';
import { wire } from '../../pulsar/client/wire-transport.js';

/** @throws ConfigurationError; PulseworkError PEER_NOT_INSTALLED, PEER_NOT_LOADABLE. */
export async function createOfficialTransport(connection: WireOptions): Promise<Transport> {
  const options = await toPulsarOptions(connection);
  // A missing addon is reported once, before the stores open, and not by each handler.
  return pulsar({ ...options, module: await loadOfficialModule(), readers: wire(connection) });
}

/**
 * Leaves out the options that only tune the built-in client, because the other commands share them.
 * @throws ConfigurationError for a setting whose loss would change what the worker can read or whom it trusts.
 */
export async function toPulsarOptions(connection: WireOptions): Promise<PulsarOptions> {
  // This also checks the certificate files, which the addon reports only as a failed connection.
  const usesTls = resolveWireOptions(connection).serviceUrl.tls;
  const problems = describeUnsupportedSettings(connection, usesTls);
  if (problems.length > 0) {
    throw new ConfigurationError(problems.map((problem) => `the official client ${problem}, or omit --client`));
  }
  const { serviceUrl, tls = {}, connectTimeoutMs, operationTimeoutMs, listenerName, logger, clock } = connection;
  const files = { trustCertsFilePath: tls.caFile, certificateFilePath: tls.certFile, privateKeyFilePath: tls.keyFile };
  return {
    serviceUrl,
    // With a plain service URL, the certificates are meant for the admin API.
    tls: usesTls ? { ...files, validateHostname: tls.verifyHostName } : undefined,
    authentication: await toPulsarAuthentication(connection),
    connectTimeoutMs,
    operationTimeoutMs,
    listenerName,
    logger,
    clock,
  };
}

function describeUnsupportedSettings(connection: WireOptions, usesTls: boolean): string[] {
  const { serviceUrl, encryptionKeys = {}, authentication } = connection;
  const tls = (usesTls ? connection.tls : undefined) ?? {};
  const problems = (['ca', 'cert', 'key'] as const)
    .filter((name) => tls[name] !== undefined && tls[name] !== '')
    .map((name) => `reads certificates only from files; replace "tls.${name}" with "tls.${name}File"`);
  if (tls.passphrase !== undefined) problems.push('cannot use a passphrase; give it a key file without one');
  if (Object.keys(encryptionKeys).length > 0) problems.push('cannot decrypt messages; remove "encryptionKeys"');
  if (/^http/i.test(serviceUrl)) problems.push('cannot use an HTTP service URL; use pulsar:// or pulsar+ssl://');
  if (authentication !== undefined && !['token', 'basic', 'tls'].includes(authentication.method)) {
    problems.push(`cannot use "${authentication.method}" authentication; use a token, a password or a certificate`);
  }
  return problems;
}

async function toPulsarAuthentication({ authentication, tls }: WireOptions): Promise<PulsarAuthentication | undefined> {
  if (authentication === undefined) return undefined;
  const readCredentials = async (): Promise<string> => Buffer.from(await authentication.data()).toString();
  // Token files and OAuth2 use this method too. The addon asks again for each connection, so the token can rotate.
  if (authentication.method === 'token') return { method: 'token', token: readCredentials };
  if (authentication.method === 'tls') {
    return { method: 'tls', certificatePath: tls?.certFile ?? '', privateKeyPath: tls?.keyFile ?? '' };
  }
  const [username = '', ...password] = (await readCredentials()).split(':');
  return { method: 'basic', username, password: password.join(':') };
}
