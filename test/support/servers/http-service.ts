// An HTTP service on loopback that a test can stop, start again on the same port, or make drop its connections.
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';

/**
 * `reset` and `close` end the connection after the request has arrived, and `cut` in the middle of the response.
 * `cut last` does so in a response that has a length and `Connection: close`. A number is an HTTP status.
 */
type Behaviour = 'answer' | 'reset' | 'close' | 'cut' | 'cut last' | 'hang' | number;

export class HttpService {
  behaviour: Behaviour = 'answer';
  /** The body of each complete response. */
  responseBody = '';
  /** The bodies of the requests that were answered with 200. */
  readonly bodies: string[] = [];
  /** Counts every request that has arrived whole. */
  requestCount = 0;
  readonly #server = createServer((request, response) => void this.#respond(request, response));
  #port = 0;

  static async start(): Promise<HttpService> {
    const service = new HttpService();
    await service.listen();
    return service;
  }

  get port(): number {
    return this.#port;
  }

  get url(): string {
    return `http://127.0.0.1:${this.#port}`;
  }

  async listen(): Promise<void> {
    await once(this.#server.listen(this.#port, '127.0.0.1'), 'listening');
    this.#port = (this.#server.address() as AddressInfo).port;
  }

  /** The port then refuses connections. */
  async stop(): Promise<void> {
    const closed = once(this.#server.close(), 'close');
    this.#server.closeAllConnections();
    await closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  async #respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const body = await text(request).catch(() => undefined);
    if (body === undefined) return;
    this.requestCount += 1;
    switch (this.behaviour) {
      case 'reset':
        request.socket.resetAndDestroy();
        return;
      case 'close':
        request.socket.destroy();
        return;
      case 'cut':
        response.write('the first half', () => request.socket.end());
        return;
      case 'cut last':
        response.writeHead(200, { connection: 'close', 'content-length': 100 });
        response.write('the first half', () => request.socket.end());
        return;
      case 'hang':
        return;
      case 'answer':
        this.bodies.push(body);
        response.end(this.responseBody);
        return;
      default:
        response.writeHead(this.behaviour).end(this.responseBody);
    }
  }
}

/** A service that has stopped, so that its port refuses connections. */
export async function stoppedService(): Promise<HttpService> {
  const service = await HttpService.start();
  await service.stop();
  return service;
}

/** The error of a `fetch` whose connection is refused. */
export async function refusedFetch(): Promise<Error> {
  return errorOf(fetch((await stoppedService()).url));
}

export async function errorOf(call: PromiseLike<unknown>): Promise<Error> {
  try {
    await call;
  } catch (error) {
    return error as Error;
  }
  throw new Error('the call succeeded');
}
