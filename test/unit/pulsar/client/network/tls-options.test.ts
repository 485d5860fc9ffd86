// TLS against a scripted server: which server and client certificates are accepted, and the errors for rejected ones.
import { once } from 'node:events';
import { createServer, globalAgent } from 'node:https';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { socketError } from '../../../../../src/pulsar/client/network/connect-errors.js';
import {
  WireClient,
  oauth2Authentication,
  tlsAuthentication,
  type TlsOptions,
  type WireOptions,
} from '../../../../../src/wire.js';
import { TestAuthority, type IdentityOptions } from '../../../../support/fixtures/test-certificates.js';
import { WireServer, type ServerIdentity } from '../../../../support/fakes/wire-server.js';
import { skipWithoutProgram } from '../../../../support/programs.js';
import { captureWarnings } from '../../../../support/process-warnings.js';

const authority = new TestAuthority();
const stranger = new TestAuthority();
let ca: string;
const open: { close(): Promise<void> }[] = [];
beforeEach((context) => {
  skipWithoutProgram(context, 'openssl');
  ca = authority.ca;
});
afterEach(async () => {
  for (const one of open.splice(0).reverse()) await one.close();
});
afterAll(() => {
  authority.remove();
  stranger.remove();
});

async function connect(identity: ServerIdentity, tls: TlsOptions, options: Partial<WireOptions> = {}) {
  const server = await WireServer.start({}, identity);
  const client = new WireClient({ serviceUrl: server.url, tls, reconnectMinMs: 1, ...options });
  open.push(server, client);
  return { server, subscribed: client.subscribe({ topics: ['t'], subscription: 's' }) };
}

const refusedServers: readonly {
  readonly what: string;
  readonly identity: () => ServerIdentity;
  readonly tls?: TlsOptions;
  readonly code: string;
  readonly node: string;
}[] = [
  {
    what: 'that has expired',
    identity: () => authority.issue({ isExpired: true }),
    code: 'CERTIFICATE_EXPIRED',
    node: 'CERT_HAS_EXPIRED',
  },
  {
    what: 'for another host',
    identity: () => authority.issue({ alternativeName: 'DNS:other.example' }),
    code: 'CERTIFICATE_NAME_MISMATCH',
    node: 'ERR_TLS_CERT_ALTNAME_INVALID',
  },
  {
    what: 'that is self-signed',
    identity: () => stranger.selfSigned(),
    code: 'CERTIFICATE_UNTRUSTED',
    node: 'DEPTH_ZERO_SELF_SIGNED_CERT',
  },
  {
    what: 'from another CA',
    identity: () => stranger.issue(),
    code: 'CERTIFICATE_UNTRUSTED',
    node: 'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
  },
  {
    what: 'from a CA that Node does not know',
    identity: () => authority.issue(),
    tls: {},
    code: 'CERTIFICATE_UNTRUSTED',
    node: 'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
  },
];

describe("the broker's certificate", () => {
  it("is accepted if the configured CA signed it for the broker's address", async () => {
    const { server, subscribed } = await connect(authority.issue(), { ca });

    await expect(subscribed).resolves.toBeDefined();
    await expect(server.command('FLOW')).resolves.toMatchObject({ messagePermits: 1_000 });
  });

  it.each(refusedServers)(
    '$what is rejected permanently with $code',
    async ({ identity, tls = { ca }, code, node }) => {
      let lines = 0;
      const count = (): void => void (lines += 1);
      const logger = { debug: count, info: count, warn: count, error: count };
      const { subscribed } = await connect(identity(), tls, { logger });

      await expect(subscribed).rejects.toMatchObject({ code, retriable: false, cause: { code: node } });
      // It was tried once: the default would repeat what may pass for half a minute.
      expect(lines).toBe(1);
    },
  );

  it.each([
    ['no CA', {}, false],
    ['a path in "ca"', { ca: '/etc/pulsar/ca.pem' }, true],
  ])('that is untrusted with %s gives an error that suggests tls.caFile', async (_what, tls, mentionsPath) => {
    const { subscribed } = await connect(authority.issue(), tls);
    const message = await subscribed.then(() => '', String);

    expect(message).toMatch(/"tls.caFile".*PULSAR_TLS_CA_FILE/);
    expect(message.includes('not a file path')).toBe(mentionsPath);
  });

  it('for another host is accepted when verifyHostName is false', async () => {
    const other: IdentityOptions = { alternativeName: 'DNS:other.example' };
    const { subscribed } = await connect(authority.issue(other), { ca, verifyHostName: false });

    await expect(subscribed).resolves.toBeDefined();
  });

  it('is verified against the host name in the service URL', async () => {
    const server = await WireServer.start({}, authority.issue({ alternativeName: 'DNS:localhost' }));
    const serviceUrl = server.url.replace('127.0.0.1', 'localhost');
    const client = new WireClient({ serviceUrl, tls: { ca }, operationTimeoutMs: 0 });
    open.push(server, client);

    // The scripted broker advertises its address, which the certificate does not name.
    await expect(client.publisher('t')).rejects.toMatchObject({ code: 'CERTIFICATE_NAME_MISMATCH' });
    await expect(server.command('LOOKUP')).resolves.toBeDefined();
  });
});

describe("the client's certificate", () => {
  const wanting = (): ServerIdentity => ({ ...authority.issue(), ca, requestCert: true });

  it('is presented with the auth method "tls" and no auth data', async () => {
    const { server, subscribed } = await connect(
      wanting(),
      { ca, ...authority.issue({ name: 'client' }) },
      { authentication: tlsAuthentication() },
    );

    await subscribed;
    const { authMethodName, authData = [] } = await server.command('CONNECT');
    expect([authMethodName, authData.length]).toEqual(['tls', 0]);
  });

  it('is missing although the broker requires it: subscribing fails permanently with AUTHENTICATION_FAILED', async () => {
    const { subscribed } = await connect(wanting(), { ca });

    await expect(subscribed).rejects.toMatchObject({ code: 'AUTHENTICATION_FAILED', retriable: false });
  });

  // A server in Node closes without a word where brokers send an alert; a real broker does it in the integration tests.
  it.each([
    ['ERR_SSL_TLSV1_ALERT_UNKNOWN_CA', 'AUTHENTICATION_FAILED'],
    ['ERR_SSL_SSL/TLS_ALERT_CERTIFICATE_EXPIRED', 'AUTHENTICATION_FAILED'],
    ['ERR_SSL_SSLV3_ALERT_HANDSHAKE_FAILURE', 'CONNECTION_LOST'],
    ['ECONNRESET', 'CONNECTION_LOST'],
  ])('that is rejected with %s fails with the code %s', (node, code) => {
    const error = socketError('connection to b:6651', Object.assign(new Error('alert'), { code: node }));

    expect(error).toMatchObject({
      code,
      retriable: code === 'CONNECTION_LOST',
      message: expect.stringMatching(/^connection to b:6651: /) as unknown,
    });
  });
});

it('a connection error lists every IP address of the host that refused the connection', () => {
  const inner = ['connect ECONNREFUSED ::1:6650', 'connect ECONNREFUSED 127.0.0.1:6650'].map((text) => new Error(text));
  const error = Object.assign(new AggregateError(inner, ''), { code: 'ECONNREFUSED' });

  expect(socketError('cannot connect to localhost:6650', error).message).toBe(
    'cannot connect to localhost:6650: connect ECONNREFUSED ::1:6650; connect ECONNREFUSED 127.0.0.1:6650',
  );
});

describe('TLS options', () => {
  const problemsOf = (tls: unknown, more: Partial<WireOptions> = {}): unknown => {
    try {
      return new WireClient({ serviceUrl: 'pulsar+ssl://h', tls: tls as TlsOptions, ...more });
    } catch (error) {
      return (error as { problems?: unknown }).problems;
    }
  };

  it('are validated before connecting', () => {
    const { cert } = authority.issue();
    const { key } = authority.issue();

    expect(problemsOf({ ca, cert, key })).toEqual([expect.stringMatching(/"tls" is invalid: .*mismatch/)]);
    expect(problemsOf({ cert: 'no certificate', key })).toEqual([expect.stringContaining('"tls" is invalid')]);
    expect(problemsOf({ cert })).toEqual([expect.stringContaining('must be set together')]);
    expect(problemsOf({ cert, key }, { serviceUrl: 'pulsar://h' })).toContainEqual(
      expect.stringContaining('"tls" needs a serviceUrl'),
    );
  });

  it('must include a certificate for TLS authentication', () => {
    const rule = expect.stringContaining('TLS authentication needs');

    expect(problemsOf({ ca }, { authentication: tlsAuthentication() })).toEqual([rule]);
    expect(problemsOf(undefined, { authentication: tlsAuthentication(), serviceUrl: 'pulsar://h' })).toEqual([rule]);
  });

  it('keep the private key out of inspect() output and errors', async () => {
    const { inspect } = await import('node:util');
    const { cert, key } = authority.issue();
    const client = new WireClient({
      serviceUrl: 'pulsar+ssl://127.0.0.1:1',
      tls: { cert, key },
      operationTimeoutMs: 0,
    });
    open.push(client);
    const error: unknown = await client.publisher('t').catch((failure: unknown) => failure);

    const shown = inspect([client, error], { depth: Infinity, showHidden: true });
    expect(shown).toContain('CONNECTION_LOST');
    expect(shown).not.toContain(key.split('\n')[1]);
  });
});

it('an empty tls.ca is reported, because it leaves the default certificate authorities trusted', async () => {
  const warnings: string[] = [];
  const ignore = (): void => undefined;
  const logger = { debug: ignore, info: ignore, error: ignore, warn: (text: string) => void warnings.push(text) };

  const { subscribed } = await connect(authority.issue(), { ca: '' }, { logger });

  await expect(subscribed).rejects.toMatchObject({ code: 'CERTIFICATE_UNTRUSTED' });
  expect(warnings).toContainEqual(expect.stringContaining('"tls.ca" is empty'));
});

it('with a plain service URL, the TLS options apply to an https:// adminUrl', async () => {
  const admin = createServer(authority.issue(), (_, response) => response.end('["standalone"]')).listen(0, '127.0.0.1');
  await once(admin, 'listening');
  const server = await WireServer.start();
  const adminUrl = `https://127.0.0.1:${(admin.address() as AddressInfo).port}`;
  const client = new WireClient({ serviceUrl: server.url, adminUrl, tls: { ca } });
  open.push({ close: async () => void admin.close() }, server, client);

  await expect(client.inspector.adminRequest('clusters')).resolves.toEqual(['standalone']);
  await expect(client.publisher('t')).resolves.toMatchObject({ producerName: 'scripted-1' });
});

it('without TLS options, an https:// adminUrl is verified despite NODE_TLS_REJECT_UNAUTHORIZED=0', async () => {
  captureWarnings('NODE_TLS_REJECT_UNAUTHORIZED');
  vi.stubEnv('NODE_TLS_REJECT_UNAUTHORIZED', '0');
  onTestFinished(() => void vi.unstubAllEnvs());
  const admin = createServer(stranger.issue(), (_, response) => response.end('[]')).listen(0, '127.0.0.1');
  await once(admin, 'listening');
  const server = await WireServer.start();
  const client = new WireClient({
    serviceUrl: server.url,
    adminUrl: `https://127.0.0.1:${(admin.address() as AddressInfo).port}`,
  });
  open.push({ close: async () => void admin.close() }, server, client);

  await expect(client.inspector.adminRequest('clusters')).rejects.toThrow('certificate');
});

it.each(['1', '0'])('an OAuth2 issuer is verified with NODE_TLS_REJECT_UNAUTHORIZED=%s', async (setting) => {
  captureWarnings('NODE_TLS_REJECT_UNAUTHORIZED');
  vi.stubEnv('NODE_TLS_REJECT_UNAUTHORIZED', setting);
  onTestFinished(() => void vi.unstubAllEnvs());
  const issuer = createServer(stranger.issue(), (_, response) => response.end('{}')).listen(0, '127.0.0.1');
  await once(issuer, 'listening');
  open.push({ close: async () => void issuer.close() });
  const issuerUrl = `https://127.0.0.1:${(issuer.address() as AddressInfo).port}`;

  const token = oauth2Authentication({ issuerUrl, clientId: 'shop', clientSecret: 'secret' }).data();

  await expect(token).rejects.toThrow('certificate');
});

it('a trusted OAuth2 issuer grants a token with NODE_TLS_REJECT_UNAUTHORIZED=0', async () => {
  captureWarnings('NODE_TLS_REJECT_UNAUTHORIZED');
  vi.stubEnv('NODE_TLS_REJECT_UNAUTHORIZED', '0');
  globalAgent.options.ca = stranger.ca;
  onTestFinished(() => {
    vi.unstubAllEnvs();
    delete globalAgent.options.ca;
  });
  const issuer = createServer(stranger.issue(), (request, response) => {
    const endpoint = `https://${request.headers.host}/token`;
    void text(request).then((form) => response.end(JSON.stringify({ token_endpoint: endpoint, access_token: form })));
  }).listen(0, '127.0.0.1');
  await once(issuer, 'listening');
  open.push({ close: async () => void issuer.close() });
  const issuerUrl = `https://127.0.0.1:${(issuer.address() as AddressInfo).port}`;

  const token = oauth2Authentication({ issuerUrl, clientId: 'shop', clientSecret: 'secret' }).data();

  await expect(token).resolves.toBe('grant_type=client_credentials&client_id=shop&client_secret=secret');
});
