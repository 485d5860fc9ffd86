import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { getJson } from '../../../../../src/pulsar/client/network/broker-http.js';
import { resolveWireOptions } from '../../../../../src/pulsar/client/network/wire-options.js';
import { tokenAuthentication } from '../../../../../src/wire.js';

it.each([
  { login: 'a token', authentication: tokenAuthentication('example'), method: 'token' },
  { login: 'no credentials', authentication: undefined, method: undefined },
])(
  'a request with $login names the login method $method, as "strictAuthMethod" requires',
  async ({ authentication, method }) => {
    const server = createServer(({ headers }, response) =>
      response.end(JSON.stringify({ method: headers['x-pulsar-auth-method-name'] })),
    );
    await once(server.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => void server.close());
    const url = new URL(`http://127.0.0.1:${(server.address() as AddressInfo).port}/admin/v2/clusters`);
    const options = resolveWireOptions({ serviceUrl: 'pulsar://127.0.0.1', authentication });

    expect(await getJson(url, options, new AbortController().signal)).toEqual({ method });
  },
);
