// The health endpoint, tested with real sockets on loopback.
import { networkInterfaces } from 'node:os';
import { request as httpRequest } from 'node:http';
import { createServer, connect, type AddressInfo, type Socket } from 'node:net';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { healthEndpoint, type HealthEndpoint, type HealthEndpointOptions } from '../../../src/plugins.js';
import { Control, health, problemsOf } from './plugin-kit.js';

let control: Control;
let endpoint: HealthEndpoint | undefined;
beforeEach(() => void (control = new Control()));
afterEach(() => endpoint?.onClose?.());

async function start(options: Partial<HealthEndpointOptions> = {}): Promise<HealthEndpoint> {
  return (endpoint = await control.start(healthEndpoint({ port: 0, ...options })));
}

const at = (path: string): string => `http://127.0.0.1:${endpoint?.address?.port ?? 0}${path}`;

async function get(path: string, init: RequestInit = {}): Promise<{ status: number; body: unknown; headers: Headers }> {
  const response = await fetch(at(path), init);
  const text = await response.text();
  const isJson = response.headers.get('content-type')?.startsWith('application/json') === true;
  const body: unknown = isJson && text !== '' ? JSON.parse(text) : text;
  return { status: response.status, body, headers: response.headers };
}

describe('/livez', () => {
  it('returns 200 even when the runtime is degraded or shutting down', async () => {
    control.subscriptions = [health({ state: 'degraded', reason: 'x' })];
    await start();
    await endpoint?.onDrain?.();
    expect(await get('/livez')).toMatchObject({ status: 200, body: { status: 'alive' } });
  });
});

describe('the health endpoint under load', () => {
  it('rejects connections beyond its limit, and logs a warning at most once every 10 s', async () => {
    const { address } = await start();
    const held: Socket[] = [];
    const refused = async (): Promise<void> => {
      const socket = connect({ port: address?.port ?? 0, host: '127.0.0.1' });
      socket.on('error', () => undefined);
      await new Promise((resolve) => socket.once('close', resolve));
    };
    for (let i = 0; i < 32; i += 1) {
      const socket = connect({ port: address?.port ?? 0, host: '127.0.0.1' });
      socket.on('error', () => undefined);
      await new Promise((resolve) => socket.once('connect', resolve));
      held.push(socket);
    }
    const complaint = 'the health endpoint is rejecting connections because too many are open; probes may fail';
    for (let i = 0; i < 3; i += 1) await refused();
    expect(control.linesAt('warn')).toEqual([
      expect.objectContaining({ message: complaint, fields: { open: 32, refused: 1 } }),
    ]);
    await control.clock.advanceBy(10_000);
    await refused();
    expect(control.linesAt('warn').map(({ fields }) => fields['refused'])).toEqual([1, 3]);
    for (const socket of held) socket.destroy();
  });

  it('answers 503 beyond four pending metrics requests, and still serves probes', async () => {
    let asked = 0;
    await start({ metrics: () => ((asked += 1), new Promise(() => undefined)) });
    const waiting = Array.from({ length: 4 }, () => get('/metrics').catch(() => undefined));
    await expect.poll(() => asked).toBe(4);
    expect(await get('/metrics')).toMatchObject({ status: 503, body: { status: 'busy' } });
    expect(await get('/livez')).toMatchObject({ status: 200 });
    await endpoint?.onClose?.();
    await Promise.all(waiting);
    expect(asked).toBe(4);
  });
});

it('the health endpoint serves one runtime at a time, and can be reused after a close or a failed start', async () => {
  const first = await start();
  await expect(control.start(first)).rejects.toThrow('used by another runtime');
  const taken = healthEndpoint({ port: first.address?.port ?? 0 });
  for (let i = 0; i < 2; i += 1) await expect(control.start(taken)).rejects.toThrow('the port is already in use');
  await first.onClose?.();
  expect((await control.start(first)).address).toBeDefined();
});

describe('/readyz', () => {
  it('returns 200 with the subscriptions while the runtime is running', async () => {
    await start();
    expect(await get('/readyz')).toMatchObject({
      status: 200,
      body: { status: 'ready', reasons: [], subscriptions: [{ handler: 'billing', state: 'running' }] },
    });
  });

  it('returns 200 while a subscription is paused', async () => {
    control.subscriptions = [health({ state: 'paused', pausedBy: ['outage'], dependenciesDown: ['gateway'] })];
    await start();
    expect(await get('/readyz?verbose')).toMatchObject({
      status: 200,
      body: { subscriptions: [{ state: 'paused', pausedBy: ['outage'] }] },
    });
  });

  it('returns 503 with the reason while a subscription is degraded', async () => {
    control.subscriptions = [health(), health({ handler: 'mail', state: 'degraded', reason: 'dead letters refused' })];
    await start();
    expect(await get('/readyz')).toMatchObject({
      status: 503,
      body: { status: 'not-ready', reasons: ['handler "mail" is degraded: dead letters refused'] },
    });
  });

  it('returns 503 as soon as the runtime starts shutting down', async () => {
    await start();
    await endpoint?.onDrain?.();
    expect(await get('/readyz')).toMatchObject({ status: 503, body: { reasons: ['the runtime is shutting down'] } });
  });

  it('returns 503 with a single shutdown reason when subscriptions are draining, even before onDrain', async () => {
    control.subscriptions = [health({ state: 'draining' }), health({ state: 'draining', handler: 'mail' })];
    await start();
    expect(await get('/readyz')).toMatchObject({ status: 503, body: { reasons: ['the runtime is shutting down'] } });
  });

  it('returns 500 and logs an error if reading health throws', async () => {
    await start();
    control.health = () => {
      throw new Error('broken');
    };
    expect(await get('/readyz')).toMatchObject({ status: 500, body: { status: 'error' } });
    expect(control.linesAt('error')).toMatchObject([{ fields: { path: '/readyz', error: new Error('broken') } }]);
  });
});

describe('/metrics', () => {
  it('returns 404 unless the metrics option is set', async () => {
    await start();
    expect(await get('/metrics')).toMatchObject({ status: 404, body: { paths: ['/livez', '/runningz', '/readyz'] } });
  });

  it.each([
    ['a string', () => 'up 1\n'],
    ['a promise of a string', () => Promise.resolve('up 1\n')],
  ])('serves %s with the Prometheus content type', async (_, metrics) => {
    await start({ metrics });
    const answer = await get('/metrics');
    expect(answer).toMatchObject({ status: 200, body: 'up 1\n' });
    expect(answer.headers.get('content-type')).toBe('text/plain; version=0.0.4; charset=utf-8');
  });

  it.each([
    [
      'throws',
      (): string => {
        throw new Error('broken');
      },
    ],
    ['rejects', () => Promise.reject<string>(new Error('broken'))],
    ['returns no string', () => 5 as never],
  ])('returns 500 and logs an error if the metrics callback %s', async (_, metrics) => {
    await start({ metrics });
    expect(await get('/metrics')).toMatchObject({ status: 500 });
    expect(control.linesAt('error')).toHaveLength(1);
  });

  it('returns 500 if the metrics callback takes more than ten seconds', async () => {
    let asked: () => void = () => undefined;
    const wasAsked = new Promise<void>((resolve) => (asked = resolve));
    await start({ metrics: () => (asked(), new Promise(() => undefined)) });
    const answer = get('/metrics');
    await wasAsked;
    await control.clock.advanceBy(10_000);
    expect(await answer).toMatchObject({ status: 500 });
    expect(control.clock.pendingTimers).toEqual([]);
  });
});

describe('a health endpoint request', () => {
  it.each(['/', '/livez/', '/../etc/passwd', '/LIVEZ', '//livez'])('for %s gets 404', async (path) => {
    await start();
    expect(await raw(`GET ${path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n`)).toMatch(/^HTTP\/1.1 404 /);
  });

  it.each(['POST', 'PUT', 'DELETE', 'OPTIONS'])('with the method %s gets 405', async (method) => {
    await start();
    const answer = await get('/livez', { method });
    expect([answer.status, answer.headers.get('allow')]).toEqual([405, 'GET, HEAD']);
  });

  it('with HEAD gets the status without a body', async () => {
    await start();
    expect(await get('/readyz', { method: 'HEAD' })).toMatchObject({ status: 200, body: '' });
  });

  it('with a body is answered before the body arrives, and its connection is closed', async () => {
    await start();
    expect(await raw('POST /livez HTTP/1.1\r\nHost: x\r\nContent-Length: 1000000\r\n\r\nfirst')).toMatch(
      /^HTTP\/1.1 405 [^]*connection: close/i,
    );
  });

  it('with more than 8 KiB of headers gets 431', async () => {
    await start();
    expect(await raw(`GET /livez HTTP/1.1\r\nHost: x\r\nX: ${'a'.repeat(9_000)}\r\n\r\n`)).toMatch(/^HTTP\/1.1 431 /);
  });

  it('that is never completed gets 408', async () => {
    await start();
    expect(await raw('GET /livez HTTP/1.1\r\nHost: x\r\n')).toMatch(/^HTTP\/1.1 408 /);
  });

  it('on a 33rd concurrent connection is disconnected', async () => {
    await start();
    const sockets = await Promise.all(Array.from({ length: 32 }, () => open()));
    const one = await open();
    await new Promise((resolve) => one.once('close', resolve));
    expect(sockets.every(({ destroyed }) => !destroyed)).toBe(true);
    for (const socket of sockets) socket.destroy();
  });
});

describe('the health server', () => {
  it('listens on loopback by default and logs its address', async () => {
    await start();
    expect(endpoint?.address).toEqual({ host: '127.0.0.1', port: expect.any(Number) as number });
    expect(control.linesAt('info')).toMatchObject([{ fields: endpoint?.address }]);
  });

  it('listens on the configured host', async () => {
    await start({ host: '0.0.0.0' });
    expect(endpoint?.address?.host).toBe('0.0.0.0');
  });

  it('answers on IPv4 and IPv6 if the host is "::"', async () => {
    await start({ host: '::' });
    const addresses = Object.values(networkInterfaces()).flatMap((each) => each ?? []);
    const hasIpv6 = addresses.some(({ address }) => address === '::1');

    for (const host of hasIpv6 ? ['127.0.0.1', '[::1]'] : ['127.0.0.1']) {
      expect((await fetch(`http://${host}:${endpoint?.address?.port}/livez`)).status).toBe(200);
    }
  });

  it('fails the start with the address when the port is in use', async () => {
    const other = createServer();
    await new Promise<void>((resolve) => other.listen(0, '127.0.0.1', resolve));
    const { port } = other.address() as AddressInfo;
    await expect(control.start(healthEndpoint({ port }))).rejects.toMatchObject({
      code: 'START_FAILED',
      message: `the health endpoint cannot listen on 127.0.0.1, port ${port}: the port is already in use`,
      cause: { code: 'EADDRINUSE' },
    });
    await new Promise((resolve) => other.close(resolve));
  });

  it('fails the start when the host is not a local address', async () => {
    await expect(control.start(healthEndpoint({ port: 0, host: '203.0.113.1' }))).rejects.toMatchObject({
      code: 'START_FAILED',
    });
  });

  it('closes immediately despite idle and active connections', async () => {
    await start({ metrics: () => new Promise(() => undefined) });
    const idle = await open();
    const asked = new Promise<void>((resolve) => {
      const request = httpRequest(at('/metrics'));
      request.on('error', () => resolve());
      request.end();
    });
    const closed = new Promise((resolve) => idle.once('close', resolve));
    await get('/livez');
    await endpoint?.onClose?.();
    await Promise.all([closed, asked]);
    expect(endpoint?.address).toBeUndefined();
    await control.clock.advanceBy(0);
    expect(control.clock.pendingTimers).toEqual([]);
  });

  it('frees its port for the next start', async () => {
    await start();
    const port = endpoint?.address?.port ?? 0;
    await endpoint?.onClose?.();
    await start({ port });
    expect(endpoint?.address?.port).toBe(port);
  });
});

describe('healthEndpoint options', () => {
  it('that are invalid are all reported in one error', () => {
    expect(problemsOf(() => healthEndpoint({ port: 70_000, host: '', metrics: 'x', hots: 1 } as never))).toEqual([
      'healthEndpoint: unknown option "hots", did you mean "host"?',
      'healthEndpoint: "port" must be an integer from 0 to 65535, got 70000',
      'healthEndpoint: "host" must be a non-empty string, got ""',
      'healthEndpoint: "metrics" must be a function, got "x"',
    ]);
  });

  it('must include port', () => {
    expect(problemsOf(() => healthEndpoint({} as never))).toEqual([
      'healthEndpoint: "port" is missing; it must be a port number, 0 for any free one',
    ]);
  });
});

function open(): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connect(endpoint?.address?.port ?? 0, '127.0.0.1', () => resolve(socket));
    socket.once('error', reject);
  });
}

/** What comes back for these bytes until the server ends the connection. */
async function raw(bytes: string): Promise<string> {
  const socket = await open();
  socket.write(bytes);
  let text = '';
  for await (const chunk of socket) text += String(chunk);
  return text;
}
