// The HTTP routes of docs/guides/workflows/remote-steps.md, and the agreement of that guide with its example.
import { seconds } from 'pulsework';
import { defineWorkflow, workflowContract } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { order } from '../../../examples/22-other-languages/order.js';
import { workflowRoutes } from '../../../examples/22-other-languages/routes.js';
import { textOf } from '../../architecture/source-files.js';
import { running, startFleet } from '../support/story.js';

const GUIDE = textOf('docs/guides/workflows/remote-steps.md');
const EXAMPLE = 'examples/22-other-languages';

/** Starts the order `a`, which returns its first two parcels. */
async function openApi() {
  const contract = workflowContract({ ...order, signals: { ...order.signals, reminded: z.unknown() } });
  const twoParcels = defineWorkflow({
    ...contract,
    run: async (flow) => [(await flow.signal('packed')).parcel, (await flow.signal('packed')).parcel],
  });
  const fleet = await startFleet(running(twoParcels));
  const routes = workflowRoutes(await fleet.connectClient([contract]), contract);
  async function call(method: string, path: string, body: string | null = null, headers = {}) {
    const response = await routes(new Request(`http://shop/orders${path}`, { method, body, headers }));
    return [response.status, JSON.parse((await response.text()) || 'null') as unknown];
  }
  await call('PUT', '/a', '{"card":"visa","cents":1}');
  return { fleet, call };
}

it('a signal that is retried with its idempotency key arrives once', async () => {
  const { call } = await openApi();
  const pack = (parcel: string) =>
    call('POST', '/a/signals/packed?waitMs=1000', JSON.stringify({ parcel }), { 'Idempotency-Key': parcel });

  await pack('first');
  expect(await pack('first')).toEqual([200, { id: 'a', status: 'running' }]);
  expect(await pack('second')).toEqual([200, { id: 'a', status: 'completed', result: ['first', 'second'] }]);
  expect([(await pack('second'))[0], (await pack('third'))[0]]).toEqual([200, 409]);
});

it('a signal needs no body if its schema allows that', async () => {
  const { call } = await openApi();

  expect((await call('POST', '/a/signals/reminded'))[0]).toBe(200);
  expect((await call('POST', '/a/signals/packed'))[0]).toBe(422);
});

it('a start without input that is retried with its idempotency key runs once under a reusable id', async () => {
  let runs = 0;
  const sync = workflowContract({ name: 'sync', version: 1, input: z.void() });
  const counting = defineWorkflow({ ...sync, idReuse: 'after-end', run: (flow) => flow.step('count', () => ++runs) });
  const fleet = await startFleet(running(counting));
  const routes = workflowRoutes(await fleet.connectClient([sync]), sync);
  async function start(key: string) {
    const headers = { 'Idempotency-Key': key };
    return (await routes(new Request('http://shop/syncs/a?waitMs=5000', { method: 'PUT', headers }))).json();
  }

  const answers = [await start('first'), await start('first'), await start('second')];
  expect(answers).toMatchObject([{ result: 1 }, { result: 1 }, { result: 2 }]);
});

it('a request waits for at most 30 seconds', async () => {
  const { fleet, call } = await openApi();
  const startMs = fleet.clock.now();

  expect(await call('GET', '/a?waitMs=3600000')).toEqual([200, { id: 'a', status: 'running' }]);
  expect(Math.round((fleet.clock.now() - startMs) / seconds(1))).toBe(30);
});

it('the routes answer each bad request with a client error', async () => {
  const { call } = await openApi();
  const requests: [number, ...Parameters<typeof call>][] = [
    [400, 'PUT', '/b', 'not JSON'],
    [400, 'GET', '/%zz'],
    [400, 'POST', '/a/signals', '{}'],
    [400, 'POST', '/a/signals/pulsework%2Fcancel', '{}'],
    [404, 'GET', '/b?waitMs=1000'],
    [404, 'POST', '/b/cancel'],
    [404, 'GET', ''],
    [405, 'DELETE', '/a'],
    [422, 'POST', '/a/signals/packed', '{"parcel":7}'],
    [422, 'POST', '/a/signals/undeclared', '{}'],
  ];

  for (const [status, ...request] of requests) expect((await call(...request))[0], request[1]).toBe(status);
});

it('the guide shows events.py as the example has it', () => {
  expect(GUIDE).toContain(`\`\`\`python\n${textOf(`${EXAMPLE}/events.py`)}\`\`\``);
});
