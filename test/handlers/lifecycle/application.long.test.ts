// A standby worker takes over from another one, in real time.
import { defineHandler, success, topic } from 'pulsework';
import { healthEndpoint } from 'pulsework/plugins';
import { expect, it, vi } from 'vitest';
import { runCli, startCli } from '../../support/fixtures/run-cli.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';

const orders = topic<string>('orders');

it('under `pulsework run`, a second Exclusive worker stands by, passes /runningz and takes over', async () => {
  const env = { PULSAR_URL: closedAfterTest(await startDevBroker()).serviceUrl };
  const patience = { timeout: 30_000 };
  const handledBy: string[] = [];
  async function startWorker(name: string) {
    const handle = () => (handledBy.push(name), success());
    const handlers = [defineHandler({ name, source: orders, subscription: 'billing', type: 'exclusive', handle })];
    const health = healthEndpoint({ port: 0 });
    const cli = startCli(['run'], { env, config: { handlers, plugins: [health] } });
    const { port } = await vi.waitUntil(() => health.address, patience);
    const probe = (path: string) => fetch(`http://127.0.0.1:${port}/${path}`);
    await expect.poll(async () => (await probe('runningz')).status, patience).toBe(200);
    return { cli, probe };
  }
  const old = await startWorker('old');
  const next = await startWorker('next');
  expect(await (await next.probe('readyz')).text()).toContain('standing by');

  old.cli.signal();
  await old.cli.done;
  await runCli(['publish', 'orders', '-d', '"A-1"'], { env });

  await expect.poll(() => handledBy, patience).toEqual(['next']);
  expect((await next.probe('readyz')).status).toBe(200);
  next.cli.signal();
  expect((await next.cli.done).code).toBe(0);
});
