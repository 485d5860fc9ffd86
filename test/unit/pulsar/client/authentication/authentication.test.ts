// Each kind of credential: the data sent to the broker, refreshes, and keeping secrets out of output.
import { inspect } from 'node:util';
import { afterEach, describe, expect, it } from 'vitest';
import { TransportError } from '../../../../../src/index.js';
import {
  basicAuthentication,
  tlsAuthentication,
  tokenAuthentication,
  type Authentication,
  type BasicAuthenticationOptions,
} from '../../../../../src/wire.js';
import { TOPIC, startClient } from '../../../../support/fakes/scripted-consumer.js';
import { SocketClock, type Script } from '../../../../support/fakes/wire-server.js';

const SECRET = 'hunter2-secret';
/** What any of the tests below must never have written or thrown. */
const shown: unknown[] = [];
afterEach(() => {
  expect(inspect(shown.splice(0), { depth: Infinity, showHidden: true, maxStringLength: null })).not.toContain(SECRET);
});

function thrownBy(run: () => unknown): unknown {
  try {
    return run();
  } catch (error) {
    shown.push(error, (error as Error).message);
    return error;
  }
}

async function connectWith(authentication: Authentication, script: Script = {}, options: object = {}) {
  const logged: unknown[] = [];
  const log = (...line: unknown[]): void => void logged.push(line);
  const logger = { debug: log, info: log, warn: log, error: log };
  const started = await startClient(script, { authentication, logger, operationTimeoutMs: 0, ...options });
  const outcome: unknown = await started.client.publisher(TOPIC).catch((error: unknown) => error);
  shown.push(logged, started.client, authentication, outcome);
  return { ...started, outcome };
}

async function given(authentication: Authentication) {
  const { server } = await connectWith(authentication);
  const { authMethodName, authData } = await server.command('CONNECT');
  return [authMethodName, Buffer.from(authData ?? []).toString()];
}

describe('authentication data', () => {
  it('is a token with surrounding whitespace removed', async () => {
    expect(await given(tokenAuthentication(` ${SECRET}\n`))).toEqual(['token', SECRET]);
    expect(await given(tokenAuthentication(async () => SECRET))).toEqual(['token', SECRET]);
  });

  it('is the username and password, from strings or functions', async () => {
    expect(await given(basicAuthentication({ username: 'ann', password: SECRET }))).toEqual(['basic', `ann:${SECRET}`]);
    const supplied = { username: () => 'ben', password: async () => SECRET };
    expect(await given(basicAuthentication(supplied))).toEqual(['basic', `ben:${SECRET}`]);
  });

  it('is the bytes from a custom authentication', async () => {
    expect(await given({ method: 'own', data: () => Buffer.from(SECRET) })).toEqual(['own', SECRET]);
  });
});

describe('a credentials supplier', () => {
  it('that throws causes a retriable error with its message', async () => {
    const { outcome } = await connectWith(tokenAuthentication(() => Promise.reject(new Error('vault is sealed'))));

    expect(outcome).toMatchObject({
      code: 'CREDENTIALS_UNAVAILABLE',
      retriable: true,
      message: 'authentication "token": cannot get credentials: vault is sealed',
    });
  });

  it.each([
    ['nothing', tokenAuthentication(() => undefined as unknown as string)],
    ['an empty string', tokenAuthentication(() => '')],
    ['a username with a colon', basicAuthentication({ username: () => 'a:b', password: SECRET })],
    ['neither a string nor bytes', { method: 'own', data: () => 5 as unknown as string }],
  ])('that returns %s causes a permanent error', async (_, authentication) => {
    const { outcome } = await connectWith(authentication);

    expect(outcome).toMatchObject({ code: 'AUTHENTICATION_FAILED', retriable: false });
  });

  it('that hangs is aborted at the connect timeout', async () => {
    const clock = new SocketClock();
    let aborted = false;
    const authentication = {
      method: 'own',
      data: (signal?: AbortSignal) => {
        signal?.addEventListener('abort', () => (aborted = true));
        return new Promise<string>(() => undefined);
      },
    };
    const { client } = await startClient({}, { authentication, operationTimeoutMs: 0, clock });
    const failure = client.publisher(TOPIC).catch((error: unknown) => error);

    await clock.advanceUntil(() => aborted);
    await expect(failure).resolves.toMatchObject({
      code: 'CONNECTION_LOST',
      message: expect.stringMatching(/handshake timed out after 10000 ms/) as unknown,
    });
  });
});

describe("a broker's authentication error", () => {
  const refuse = (message: string): Script => ({
    CONNECT: (_, peer) => peer.send('ERROR', { requestId: -1, error: 3, message }),
  });

  it('has the token redacted', async () => {
    const { outcome } = await connectWith(tokenAuthentication(SECRET), refuse(`bad token ${SECRET}!`));

    expect(outcome).toMatchObject({
      code: 'AUTHENTICATION_FAILED',
      message: expect.stringMatching(/"bad token \[redacted\]!"/) as unknown,
    });
  });

  it('has the password redacted', async () => {
    const basic = basicAuthentication({ username: 'ann', password: SECRET });
    const { outcome } = await connectWith(basic, refuse(`not ${SECRET}`));

    expect(outcome).toMatchObject({ message: expect.stringMatching(/"not \[redacted\]"/) as unknown });
  });

  it('makes the client connect once more, with refreshed credentials', async () => {
    const refused: number[] = [];
    let version = 1;
    const authentication = {
      method: 'own',
      data: () => `version ${version}`,
      refused: () => {
        refused.push(version);
        version += 1;
        return version <= 2;
      },
    };
    const { server, outcome } = await connectWith(authentication, refuse('no'));

    expect(outcome).toBeInstanceOf(TransportError);
    expect(
      server.received.map(({ body }) => Buffer.from((body as { authData: Uint8Array }).authData).toString()),
    ).toEqual(['version 1', 'version 2']);
    expect(refused).toEqual([1]);
  });
});

describe('authentication options', () => {
  it('that are invalid are all reported in one error, without their values', () => {
    const wrong = { username: 'a:b', password: 5, passwort: SECRET } as unknown as BasicAuthenticationOptions;
    expect(thrownBy(() => basicAuthentication(wrong))).toMatchObject({
      problems: [
        'basicAuthentication: unknown option "passwort", did you mean "password"?',
        'basicAuthentication: "password" must be a non-empty string or a function that returns one, got a number',
        'basicAuthentication: "username" must not contain ":"',
      ],
    });
    const text = `ann:${SECRET}` as unknown as BasicAuthenticationOptions;
    expect(thrownBy(() => basicAuthentication(text))).toMatchObject({
      problems: [expect.stringContaining('a string')],
    });
    const buffer = Buffer.from(SECRET) as unknown as string;
    expect(thrownBy(() => tokenAuthentication(buffer))).toMatchObject({ code: 'CONFIGURATION_INVALID' });
    expect(thrownBy(() => tokenAuthentication(' '))).toMatchObject({ code: 'CONFIGURATION_INVALID' });
  });

  it('a password in the service URL is rejected and redacted', async () => {
    const { WireClient } = await import('../../../../../src/wire.js');
    const serviceUrl = `pulsar://ann:${SECRET}@broker:6650`;

    expect(thrownBy(() => new WireClient({ serviceUrl }))).toMatchObject({
      message: expect.stringContaining('pulsar://[redacted]@broker:6650') as unknown,
    });
  });

  it('mutual TLS sends empty authentication data', () => {
    expect([tlsAuthentication().method, tlsAuthentication().data()]).toEqual(['tls', '']);
  });
});
