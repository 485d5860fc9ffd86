// The gRPC client, with a real server.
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
  doesNotMatch('an invalid argument', /INVALID_ARGUMENT/, async () =>
    call(await serve((_call, answer) => answer({ code: status.INVALID_ARGUMENT }))),
  );
  doesNotMatch('a slow call', /DEADLINE_EXCEEDED/, async () => call(await serve(ignore), Date.now() + 500));
});
