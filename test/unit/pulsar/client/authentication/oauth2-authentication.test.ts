// OAuth2 client credentials, against a fake token server.
import { inspect } from 'node:util';
import { afterEach, describe, expect, it } from 'vitest';
import { FakeClock } from '../../../../../src/testing.js';
import { oauth2Authentication, type OAuth2Options } from '../../../../../src/wire.js';
import { TOPIC, startClient, startSubscription } from '../../../../support/fakes/scripted-consumer.js';
import { TokenServer, type TokenAnswer } from '../../../../support/fakes/token-server.js';

const SECRET = 's3cret/+value';
const HOUR = 3_600;
const shown: unknown[] = [];
const open: { close(): Promise<void> }[] = [];
afterEach(async () => {
  for (const one of open.splice(0).reverse()) await one.close();
  const text = inspect(shown.splice(0), { depth: Infinity, showHidden: true, maxStringLength: null });
  for (const form of [SECRET, encodeURIComponent(SECRET), 'issued-token']) expect(text).not.toContain(form);
});

/** Tokens `issued-token-1`, `issued-token-2`, ... that live for an hour, unless `answer` says otherwise. */
async function start(options: Partial<OAuth2Options> = {}, answer?: (count: number) => TokenAnswer | undefined) {
  const clock = new FakeClock();
  let count = 0;
  const plain = (n: number): TokenAnswer => ({ body: { access_token: `issued-token-${n}`, expires_in: HOUR } });
  const server = await TokenServer.start(() => (answer ?? plain)(++count));
  const credentials = { issuerUrl: server.url, clientId: 'shop', clientSecret: SECRET };
  const authentication = oauth2Authentication({ ...credentials, clock, ...options });
  open.push(server);
  shown.push(authentication);
  const failure = async (): Promise<unknown> => {
    const error: unknown = await Promise.resolve(authentication.data()).catch((thrown: unknown) => thrown);
    shown.push(error, (error as Error).message);
    return error;
  };
  return { server, clock, authentication, failure };
}

describe('an OAuth2 token', () => {
  it('is requested as in RFC 6749, from the endpoint in the discovery document', async () => {
    const { server, authentication } = await start({ audience: 'urn:pulsar', scope: 'read write' });

    await expect(authentication.data()).resolves.toBe('issued-token-1');
    expect(server.forms).toEqual([
      {
        grant_type: 'client_credentials',
        client_id: 'shop',
        client_secret: SECRET,
        audience: 'urn:pulsar',
        scope: 'read write',
      },
    ]);
  });

  it('is requested with the credentials from a key file', async () => {
    const file = { type: 'client_credentials', client_id: 'from-file', client_secret: SECRET };
    const { server, authentication } = await start({
      clientId: undefined,
      clientSecret: undefined,
      keyFile: JSON.stringify(file),
    });

    await authentication.data();
    expect(server.forms[0]).toMatchObject({ client_id: 'from-file', client_secret: SECRET });
  });

  it('is cached and refreshed before it expires', async () => {
    const { server, clock, authentication } = await start();
    await authentication.data();
    await clock.advanceBy(0.9 * HOUR * 1_000 - 1);
    await expect(authentication.data()).resolves.toBe('issued-token-1');
    await clock.advanceBy(1);

    await expect(authentication.data()).resolves.toBe('issued-token-2');
    expect([server.discoveries, server.forms.length]).toEqual([1, 2]);
  });

  it('without an expiry is not cached, so each authentication requests a new one', async () => {
    const { server, authentication } = await start({}, (n) => ({ body: { access_token: `issued-token-${n}` } }));
    await authentication.data();
    await authentication.data();

    expect(server.forms).toHaveLength(2);
  });

  it('is requested once for concurrent callers', async () => {
    const { server, authentication } = await start();

    const all = await Promise.all(Array.from({ length: 50 }, async () => authentication.data()));
    expect(new Set(all)).toEqual(new Set(['issued-token-1']));
    expect([server.discoveries, server.forms.length]).toEqual([1, 1]);
  });

  it('stays in use until its expiry if the OAuth2 server is down and cannot refresh it', async () => {
    const { server, clock, authentication, failure } = await start();
    await authentication.data();
    server.answer = () => ({ status: 503, body: 'later' });
    await clock.advanceBy(0.95 * HOUR * 1_000);
    await expect(authentication.data()).resolves.toBe('issued-token-1');
    await clock.advanceBy(0.05 * HOUR * 1_000);

    await expect(failure()).resolves.toMatchObject({ code: 'CREDENTIALS_UNAVAILABLE', retriable: true });
  });

  it('is replaced when a broker rejects it, unless it was just issued', async () => {
    const { clock, authentication } = await start();
    await authentication.data();
    expect(authentication.refused?.()).toBe(false);
    await clock.advanceBy(10_000);
    expect(authentication.refused?.()).toBe(true);

    await expect(authentication.data()).resolves.toBe('issued-token-2');
  });
});

describe('an OAuth2 token request', () => {
  it('times out after requestTimeoutMs', async () => {
    const { server, clock, failure } = await start({ requestTimeoutMs: 2_000 }, () => undefined);
    const failed = failure();
    await server.until(() => server.forms.length === 1);
    await clock.advanceBy(2_000);

    await expect(failed).resolves.toMatchObject({
      code: 'CREDENTIALS_UNAVAILABLE',
      retriable: true,
      message: `oauth2: no token from ${server.url}: timed out after 2000 ms`,
    });
    await server.until(() => server.abandoned === 1);
  });

  it('is aborted only when its last caller aborts', async () => {
    const { server, clock, authentication } = await start({}, () => undefined);
    const first = new AbortController();
    const second = new AbortController();
    const waiting = [first, second].map(({ signal }) => Promise.resolve(authentication.data(signal)));
    const ends = waiting.map((one) => one.catch((error: unknown) => error));
    await server.until(() => server.forms.length === 1);
    first.abort(new Error('first left'));
    await expect(ends[0]).resolves.toMatchObject({ message: 'first left' });
    expect(server.abandoned).toBe(0);
    second.abort(new Error('second left'));

    await server.until(() => server.abandoned === 1);
    await expect(ends[1]).resolves.toMatchObject({ message: 'second left' });
    expect(clock.pendingTimers).toEqual([]);
  });

  it("fails permanently on a 401, with the server's error text and the secret redacted", async () => {
    const said = { error: 'invalid_client', error_description: `no ${SECRET} here` };
    const { server, failure } = await start({}, () => ({ status: 401, body: said }));

    await expect(failure()).resolves.toMatchObject({
      code: 'AUTHENTICATION_FAILED',
      retriable: false,
      message: `oauth2: ${server.url}/token rejected client "shop" with status 401, "invalid_client, no [redacted] here"`,
    });
  });

  it.each([
    ['fails with a retriable error on a 429', { status: 429, body: '' }, true],
    ['fails with a retriable error on a 500', { status: 500, body: '' }, true],
    ['fails with a retriable error if the response has no token', { body: { token_type: 'Bearer' } }, true],
    ['fails with a retriable error if the response is not JSON', { body: '<html>issued-token</html>' }, true],
    ['fails permanently on a redirect', { status: 302, body: '' }, false],
    ['fails permanently on a 404', { status: 404, body: '' }, false],
  ])('%s', async (_, answer, retriable) => {
    const { failure } = await start({}, () => answer);

    await expect(failure()).resolves.toMatchObject({ code: 'CREDENTIALS_UNAVAILABLE', retriable });
  });

  it('fails if the response exceeds 1 MiB', async () => {
    const { failure } = await start({}, () => ({ body: 'x'.repeat(2 * 1024 * 1024) }));

    await expect(failure()).resolves.toMatchObject({
      message: expect.stringMatching(/larger than 1048576 bytes/) as unknown,
    });
  });

  it('to an unreachable server fails with a retriable error that gives the URL', async () => {
    const { server, failure } = await start();
    const { url } = server;
    await server.close();
    open.pop();

    await expect(failure()).resolves.toMatchObject({
      code: 'CREDENTIALS_UNAVAILABLE',
      retriable: true,
      message: expect.stringContaining(`${url}/.well-known/openid-configuration: fetch failed <- `) as unknown,
    });
  });

  it('is not sent to a discovered endpoint without TLS', async () => {
    const { server, failure } = await start();
    server.discovery = () => ({ body: { token_endpoint: 'http://issuer.example/token' } });

    await expect(failure()).resolves.toMatchObject({
      code: 'CREDENTIALS_UNAVAILABLE',
      retriable: false,
      message: expect.stringMatching(/"token_endpoint" must begin with https/) as unknown,
    });
    expect(server.forms).toEqual([]);
  });

  it('through a custom HTTP function has the secret redacted from its errors', async () => {
    const http = (): Promise<never> => Promise.reject(new Error('proxy', { cause: new Error(`body ${SECRET}`) }));
    const { failure } = await start({ http });

    await expect(failure()).resolves.toMatchObject({
      message: expect.stringMatching(/: proxy <- Error: body \[redacted\]$/) as unknown,
    });
  });
});

describe('a connection with OAuth2', () => {
  it('sends the token with the method "token", and a new one when the broker asks for a refresh', async () => {
    const { authentication, clock } = await start();
    const { server, say } = await startSubscription({}, {}, { authentication });
    const { authMethodName, authData } = await server.command('CONNECT');
    expect([authMethodName, Buffer.from(authData ?? []).toString()]).toEqual(['token', 'issued-token-1']);
    // Far from its end by this clock; the broker's may be another.
    await clock.advanceBy(60_000);
    say('AUTH_CHALLENGE', { challenge: { authMethodName: 'token', authData: Buffer.from('PulsarAuthRefresh') } });

    const { response } = await server.command('AUTH_RESPONSE');
    expect(Buffer.from(response?.authData ?? []).toString()).toBe('issued-token-2');
  });

  it('answers a refresh with the newer token of another connection, without asking the issuer', async () => {
    const { authentication, clock, server: issuer } = await start();
    const { server, say } = await startSubscription({}, {}, { authentication });
    await clock.advanceBy(24 * 3_600_000);
    await authentication.data(new AbortController().signal);
    await clock.advanceBy(60_000);
    say('AUTH_CHALLENGE', {});

    const { response } = await server.command('AUTH_RESPONSE');
    expect(Buffer.from(response?.authData ?? []).toString()).toBe('issued-token-2');
    expect(issuer.forms).toHaveLength(2);
  });

  it('aborts its token request when the client closes', async () => {
    const { server, authentication } = await start({}, () => undefined);
    const { client } = await startClient({}, { authentication });
    const failed = client.publisher(TOPIC).catch((error: unknown) => error);
    await server.until(() => server.forms.length === 1);
    await client.close();

    await expect(failed).resolves.toMatchObject({ code: 'ALREADY_CLOSED' });
    await server.until(() => server.abandoned === 1);
  });
});

describe('OAuth2 options', () => {
  const problemsOf = (options: OAuth2Options): unknown => {
    try {
      return oauth2Authentication(options);
    } catch (error) {
      shown.push(error);
      return (error as { problems?: unknown }).problems;
    }
  };
  const issuer = (text: string) => `oauth2Authentication: "issuerUrl" ${text}`;

  it('that are invalid are all reported in one error, without their values', () => {
    const wrong = { clientId: '', clientSecret: { secret: SECRET }, audience: 5, keyfile: SECRET, requestTimeoutMs: 0 };
    expect(problemsOf(wrong as unknown as OAuth2Options)).toEqual([
      'oauth2Authentication: unknown option "keyfile", did you mean "keyFile"?',
      expect.stringContaining('"audience" must be a non-empty string'),
      expect.stringContaining('"requestTimeoutMs" must be a duration of at least 1 ms'),
      'oauth2Authentication: "clientId" must be a non-empty string, set directly or in "keyFile", got an empty string',
      'oauth2Authentication: "clientSecret" must be a non-empty string, set directly or in "keyFile", got an object',
      issuer('must look like "https://issuer.example.com", got undefined'),
    ]);
    expect(problemsOf({ keyFile: `{"client_secret": "${SECRET}` })).toContainEqual(
      expect.stringContaining('"keyFile" must be the contents of a key file'),
    );
  });

  it.each([
    ['https://issuer.example', undefined],
    ['http://localhost:8080/realm', undefined],
    ['http://[::1]:80', undefined],
    [
      'http://issuer.example',
      'must begin with https:// to protect the client secret (http:// is only allowed for localhost)',
    ],
    [
      'http://127.evil.example',
      'must begin with https:// to protect the client secret (http:// is only allowed for localhost)',
    ],
    [`https://a:${encodeURIComponent(SECRET)}@issuer.example`, 'must not contain a username or password'],
    [
      'file:///etc/passwd',
      'must begin with https:// to protect the client secret (http:// is only allowed for localhost)',
    ],
  ])('require an HTTPS or loopback issuer URL (case %#)', (issuerUrl, problem) => {
    const problems = problemsOf({ issuerUrl, clientId: 'a', clientSecret: SECRET });

    if (problem === undefined) expect(problems).toMatchObject({ method: 'token' });
    else expect(problems).toEqual([issuer(problem)]);
  });
});
