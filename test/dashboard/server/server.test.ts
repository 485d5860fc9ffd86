// The checks that every request passes, and the plugin's lifecycle.
import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { connect } from 'node:net';
import { dashboard, type DashboardOptions } from 'pulsework/dashboard';
import { expect, it } from 'vitest';
import { AccessControl } from '../../../src/tools/dashboard/http/access.js';
import { Api } from '../../../src/tools/dashboard/http/api.js';
import { DashboardServer } from '../../../src/tools/dashboard/http/dashboard-server.js';
import type { ValuePreview } from '../../../src/tools/dashboard/value-preview.js';
import { postRoute, getRoute } from '../../../src/tools/dashboard/route.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { callApi } from '../../support/dashboard-api.js';
import { TOKEN, recordedLog, startWorker } from '../server-kit.js';

const LONG = `${'x'.repeat(16_380)} secret-12345 end`;
/** Needs over 16 MiB of indentation, and has a long string with escapes. */
const NESTED = Array.from({ length: 60 }).reduce(
  (inner) => [inner],
  ['é\\"[,'.repeat(20_000), ...Array.from({ length: 140_000 }, () => [])],
);
const publicUrl = 'https://ops.example.test/pulsework';

async function startServer(options: DashboardOptions = {}) {
  const { logger, lines } = recordedLog();
  const removed: string[] = [];
  const routes = [
    getRoute('item', ({ createPreview, text }) => createPreview('payload', LONG + text('id'))),
    getRoute('nested', ({ createPreview }) => createPreview('payload', NESTED)),
    postRoute('remove', 'remove an item', ({ text, addLogFields }) => {
      addLogFields({ id: text('id') });
      removed.push(text('id'));
    }),
  ];
  const api = new Api(
    routes,
    { logger, readOnly: options.readOnly ?? false, notifyChange: () => undefined },
    { rule: [/secret-\d+/] },
  );
  const server = closedAfterTest(new DashboardServer(api, new AccessControl(TOKEN, options), logger));
  await server.listen({ port: 0 });
  /** Unlike fetch, this can set the Host header. It always connects to the test's server. */
  const status = async (path: string, added: Record<string, string> = {}, body?: string) => {
    const headers = { 'x-pulsework-token': TOKEN, 'content-type': 'application/json', ...added };
    const sent = request(server.url!, { path, headers, method: body === undefined ? 'GET' : 'POST' }).end(body);
    return ((await once(sent, 'response'))[0] as IncomingMessage).resume().statusCode;
  };
  return { status, removed, lines, signInUrl: `${server.url!}#token=${encodeURIComponent(TOKEN)}` };
}

it.each<[Record<string, string>, DashboardOptions, number]>([
  [{}, {}, 200],
  [{ 'x-pulsework-token': '' }, {}, 401],
  [{ 'x-pulsework-token': `${TOKEN}x` }, {}, 401],
  [{ host: 'localhost:9999', origin: 'http://localhost:9999' }, {}, 200],
  [{ host: '[::1]:9999' }, {}, 200],
  [{ host: 'ops.example.test' }, {}, 403],
  [{ host: 'localhost.example.test' }, {}, 403],
  [{ host: '127.0.0.1.example.test' }, { publicUrl }, 403],
  [{ host: 'ops.example.test', origin: 'https://ops.example.test' }, { publicUrl }, 200],
  [{ origin: 'https://ops.example.test' }, { publicUrl }, 200],
  [{ origin: 'https://other.example.test' }, { publicUrl }, 403],
  [{ host: 'localhost:9999', origin: 'http://localhost:3000' }, {}, 403],
  [{ origin: 'null' }, {}, 403],
  [{ 'sec-fetch-site': 'cross-site' }, {}, 403],
])(
  'a dashboard request with the headers %j and the server options %j gets HTTP status %d',
  async (headers, options, expected) => {
    const { status, removed } = await startServer(options);

    expect(await status('/api/item?id=1&download=payload', headers)).toBe(expected);
    expect(await status('/api/remove', headers, '{"id":"1"}')).toBe(expected);
    expect(removed).toEqual(expected === 200 ? ['1'] : []);
  },
);

it('the dashboard server serves its assets with or without the path prefix, and no other files', async () => {
  const { status } = await startServer({ publicUrl });

  for (const path of ['/', '/pulsework/', '/pulsework/app.js', '/pulsework/api/item?id=1']) {
    expect(await status(path), path).toBe(200);
  }
  for (const path of ['/../package.json', '/constructor', '//', '/%']) expect(await status(path), path).toBe(404);
  expect(await status('/pulsework')).toBe(307);
});

it('the dashboard server rejects an action that is sent as GET or with an invalid body, and does not run it', async () => {
  const { status, removed, lines } = await startServer();

  expect(await status('/api/remove?id=1')).toBe(404);
  expect(await status('/api/remove', { 'content-type': 'text/plain' }, '{"id":"1"}')).toBe(415);
  for (const body of ['', 'private', 'null', '[]', '{}', '{"id":1}']) {
    expect(await status('/api/remove', {}, body)).toBe(400);
  }
  expect(await status('/api/remove', {}, JSON.stringify({ id: 'x'.repeat(2 ** 20) }))).toBe(413);
  expect(removed).toEqual([]);
  expect(JSON.stringify(lines)).not.toContain('private');
});

it("the dashboard server logs an operator's action without the token or the request body", async () => {
  const server = await startServer();

  await callApi(server, 'remove', { id: '7', payload: 'private' });

  expect(server.lines).toEqual([
    {
      timestamp: expect.any(String),
      level: 'info',
      message: 'dashboard change',
      action: 'remove an item',
      id: '7',
      client: '127.0.0.1',
    },
  ]);
});

it('the dashboard server rejects a write request with 403 in read-only mode, and logs it', async () => {
  const server = await startServer({ readOnly: true });

  expect(await callApi(server, 'remove', { id: '7' })).toEqual({
    status: 403,
    body: { error: 'the dashboard is read-only' },
  });
  expect(server.removed).toEqual([]);
  expect(server.lines).toMatchObject([{ message: 'dashboard change failed', action: 'remove an item' }]);
  expect(await server.status('/api/item?id=1')).toBe(200);
});

it('a value is redacted before it is truncated, and its download is redacted too', async () => {
  const server = await startServer();

  const { body } = await callApi<ValuePreview>(server, 'item?id=%26');

  expect(body).toMatchObject({ text: `${'x'.repeat(16_380)} [re`, truncated: true, redacted: true });
  expect((await callApi(server, body.download)).body).toBe(`${'x'.repeat(16_380)} [redacted] end&`);
});

it('a large download is indented, and has the size that its preview states', async () => {
  const server = await startServer({ readOnly: true });
  const expected = Buffer.from(JSON.stringify(NESTED, null, 2));

  const { body: preview } = await callApi<ValuePreview>(server, 'nested');
  const download = await callApi<string>(server, preview.download);

  expect(preview.bytes).toBe(expected.length);
  expect(Buffer.from(download.body).equals(expected)).toBe(true);
});

it('several workers start dashboards on loopback with default options, each with its own token', async () => {
  const first = await startWorker({ port: undefined });
  const second = await startWorker({ port: undefined });
  const { url, signInUrl } = second.plugin;

  expect(url).toMatch(/^http:\/\/127\.0\.0\.1:\d+\/$/);
  expect(url).not.toBe(first.plugin.url);
  expect(second.lines).toContainEqual(expect.objectContaining({ message: 'dashboard listening', url: signInUrl }));
  expect((await callApi(second.plugin, 'session')).status).toBe(200);
  expect((await fetch(`${url!}api/session`)).status).toBe(401);
  expect((await callApi({ signInUrl: signInUrl!.replace(url!, first.plugin.url!) }, 'session')).status).toBe(401);
});

it('the dashboard keeps a configured token out of the log and sets a strict content security policy', async () => {
  const { plugin, lines } = await startWorker({ token: 'configured-secret-token' });

  const { headers } = await fetch(plugin.url!);

  expect(JSON.stringify(lines)).not.toContain('configured-secret');
  expect(headers.get('content-security-policy')).toMatch(
    /^default-src 'none'; script-src 'self';.*frame-ancestors 'none'/,
  );
  expect(headers.get('content-security-policy')).not.toContain('unsafe');
  expect(headers.get('referrer-policy')).toBe('no-referrer');
});

it('the dashboard fails to start when its configured port is in use', async () => {
  const port = Number(new URL((await startWorker()).plugin.url!).port);

  await expect(startWorker({ port })).rejects.toThrow('the port is in use');
});

it('dashboard() reports all invalid options together', () => {
  const options = { port: -1, token: '', publicUrl: 'ops', traceUrl: 'javascript:{traceId}', readonly: true };

  expect(() => dashboard(options)).toThrow(/readonly.*"port".*"token".*"publicUrl".*"traceUrl"/s);
});

it('a graceful shutdown does not wait for an unfinished dashboard request', async () => {
  const { plugin, runtime } = await startWorker();
  const socket = connect(Number(new URL(plugin.url!).port), '127.0.0.1').on('error', () => undefined);
  const closed = new Promise((resolve) => socket.on('close', resolve));
  socket.write('POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\n');
  await once(socket, 'data');

  expect(await runtime.drain()).toEqual({ complete: true, stillRunning: [] });
  await closed;
  expect(plugin.url).toBeUndefined();
});

it('the dashboard server logs rejected requests without their token or query, and rate-limits these log lines', async () => {
  const { status, lines } = await startServer();

  await status('/api/session', { 'x-pulsework-token': '' });
  await status('/api/item?id=private', { 'x-pulsework-token': 'private' });
  for (let n = 0; n < 25; n++) {
    await status('/api/remove', { 'x-pulsework-token': '', 'x-forwarded-for': '192.0.2.7' }, '{}');
  }

  expect(lines.slice(0, 2)).toMatchObject([
    { level: 'warn', message: 'dashboard read rejected', path: '/api/item', reason: 'the token is missing or wrong' },
    { level: 'warn', message: 'dashboard change rejected', client: '127.0.0.1', forwardedFor: '192.0.2.7' },
  ]);
  expect(lines.length).toBeLessThan(26);
  expect(JSON.stringify(lines)).not.toContain('private');
});

it.each([
  [{}, 'set "publicUrl"'],
  [{ publicUrl }, 'make the proxy pass on the Host header'],
])(
  'the dashboard with the options %j answers a request for an unknown host with the advice to %s',
  (options, advice) => {
    expect(() => new AccessControl(TOKEN, options).checkHost({ host: 'dashboard:8090' })).toThrow(advice);
  },
);
