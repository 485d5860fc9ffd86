// The gRPC client, with a real server.
import { once } from 'node:events';
import { createServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { describe } from 'node:test';
import { promisify } from 'node:util';
import { Client, Server, ServerCredentials, credentials, status, type handleUnaryCall } from '@grpc/grpc-js';
import { LOST_SERVERS } from './ports.js';
import { HOST, doesNotMatch, ignore, matches } from './trials.js';

const METHOD = '/Shop/Get';
const same = (bytes: Buffer): Buffer => bytes;

function serve(handle: handleUnaryCall<Buffer, Buffer>): Promise<number> {
  const server = new Server();
  server.register(METHOD, handle, same, same, 'unary');
  return promisify(server.bindAsync.bind(server))(`${HOST}:0`, ServerCredentials.createInsecure());
}

/** A proxy that answers with an HTTP status, and without a gRPC status. */
async function proxyPort(httpStatus: number): Promise<number> {
  const proxy = createServer((_request, response) => response.writeHead(httpStatus).end());
  await once(proxy.listen(0, HOST), 'listening');
  return (proxy.address() as AddressInfo).port;
}

function call(port: number, deadline = Infinity): Promise<unknown> {
  const client = new Client(`ipv4:${HOST}:${port}`, credentials.createInsecure(), { 'grpc.enable_http_proxy': 0 });
  return new Promise((resolve, reject) => {
    client.makeUnaryRequest(METHOD, same, same, Buffer.alloc(0), { deadline }, (error, answer) =>
      error === null ? resolve(answer) : reject(error),
    );
  });
}

describe('gRPC', () => {
  for (const [fault, open] of LOST_SERVERS) matches(fault, async () => call(await open()));
  matches("a proxy's 503", async () => call(await proxyPort(503)));
  for (const httpStatus of [429, 502, 504]) {
    doesNotMatch(`a proxy's ${httpStatus}`, /14 UNAVAILABLE/, async () => call(await proxyPort(httpStatus)));
  }
  doesNotMatch('an invalid argument', /INVALID_ARGUMENT/, async () =>
    call(await serve((_call, answer) => answer({ code: status.INVALID_ARGUMENT }))),
  );
  doesNotMatch('a slow call', /DEADLINE_EXCEEDED/, async () => call(await serve(ignore), Date.now() + 500));
});
