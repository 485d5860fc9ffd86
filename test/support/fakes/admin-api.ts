// The development broker beside an admin API whose answers a test chooses.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { wire } from 'pulsework/wire';
import { onTestFinished } from 'vitest';
import { closedAfterTest } from '../closed-after-test.js';
import { startDevBroker } from '../servers/dev-broker.js';

export interface AdminRequest {
  readonly method: string;
  /** Below `/admin/v2/`, with its query. A persistent topic of `public/default` has its short name. */
  readonly path: string;
  readonly body: unknown;
}

export type AdminAnswer = readonly [status: number, body?: unknown];

export async function wireWithAdminApi(answer: (request: AdminRequest) => AdminAnswer) {
  const server = createServer((request, response) => {
    void text(request).then((json) => {
      const path = request.url!.replace('/admin/v2/', '').replace(/^persistent\/public\/default\//, '');
      const [status, body] = answer({ method: request.method!, path, body: json ? JSON.parse(json) : undefined });
      response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  const { serviceUrl } = closedAfterTest(await startDevBroker());
  return closedAfterTest(wire({ serviceUrl, adminUrl: `http://127.0.0.1:${(server.address() as AddressInfo).port}` }));
}
