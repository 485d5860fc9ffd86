// Serves a function from `Request` to `Response` on loopback. Hono and Next.js accept such a function directly.
import { once } from 'node:events';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';

export async function listen(respond: (request: Request) => Promise<Response>, port = 0) {
  const server = createServer((incoming, outgoing) => {
    void toRequest(incoming)
      .then(respond)
      .then(async (response) => {
        const body = await response.text();
        outgoing.writeHead(response.status, Object.fromEntries(response.headers)).end(body);
      })
      .catch((error: unknown) => {
        console.error(error);
        outgoing.writeHead(503).end();
      });
  });
  await once(server.listen(port, '127.0.0.1'), 'listening');
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    close: () => once(server.close(), 'close'),
  };
}

async function toRequest(incoming: IncomingMessage): Promise<Request> {
  const { method = 'GET', url = '/' } = incoming;
  const headers = incoming.headers as Record<string, string>;
  return new Request(`http://localhost${url}`, { method, headers, body: (await text(incoming)) || null });
}
