// The client sends its secret in the way that the issuer supports.
import { expect, it } from 'vitest';
import type { HttpRequest } from '../../../../../../src/ports/http.js';
import { oauth2Authentication } from '../../../../../../src/wire.js';

const BASIC = `Basic ${btoa('my+app:s%3A%C3%BC')}`;

/** An issuer that accepts one method. @returns the method of each token request. */
async function methodsUsed(listed: readonly string[] | undefined, accepted: string): Promise<string[]> {
  const used: string[] = [];
  const http = async ({ method, headers = {}, body = '' }: HttpRequest) => {
    const discovery = { token_endpoint: 'https://issuer.test/token', token_endpoint_auth_methods_supported: listed };
    if (method === 'GET') return { status: 200, body: JSON.stringify(discovery) };
    used.push(
      [headers['authorization'] === BASIC && 'basic', body.includes('client_secret') && 'post'].filter(Boolean).join(),
    );
    return { status: used.at(-1) === accepted ? 200 : 401, body: '{"access_token":"token"}' };
  };
  const authentication = oauth2Authentication({
    issuerUrl: 'https://issuer.test',
    clientId: 'my app',
    clientSecret: 's:ü',
    http,
  });
  expect([await authentication.data(), await authentication.data()]).toEqual(['token', 'token']);
  return used;
}

it.each([
  [['client_secret_basic'], 'basic', ['basic', 'basic']],
  [['client_secret_basic', 'client_secret_post'], 'post', ['post', 'post']],
  [undefined, 'basic', ['post', 'basic', 'basic']],
])(
  'the client gets OAuth2 tokens from an issuer that advertises the auth methods %j and accepts only %s',
  async (listed, accepted, expected) => {
    expect(await methodsUsed(listed, accepted)).toEqual(expected);
  },
);
