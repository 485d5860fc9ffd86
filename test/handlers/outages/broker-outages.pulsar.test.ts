// A worker on a real broker that goes away, freezes or is addressed wrongly.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { expect, onTestFinished } from 'vitest';
import { Runtime, consoleLogger, defineHandler, success, topic } from '../../../src/index.js';
import { wire, type WireOptions } from '../../../src/wire.js';
import { bundledProgram } from '../../support/process/bundled-program.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import type { FaultyProxy } from '../../support/servers/real-pulsar/faulty-proxy.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';
import { WireServer } from '../../support/fakes/wire-server.js';

const PATIENT = { timeout: 120_000 };
const POLL = { timeout: 90_000 };
const FAULTS = {
  frozen: (proxy: FaultyProxy) => proxy.freeze(),
  down: (proxy: FaultyProxy) => {
    proxy.refuse();
    proxy.reset();
  },
};

async function startWorker(name: string, options: WireOptions, log: string[] = []) {
  const handled: unknown[] = [];
  const handler = defineHandler({
    name: 'h',
    source: topic(name),
    subscription: 's',
    handle: ({ payload }) => (handled.push(payload), success()),
  });
  const logger = consoleLogger({ level: 'info', write: (line) => void log.push(line) });
  const runtime = closedAfterTest(await Runtime.start({ transport: wire(options), handlers: [handler], logger }));
  const expectDelivery = async (): Promise<void> => {
    await runtime.publisher(topic(name)).publish('hello');
    await expect.poll(() => handled, POLL).toContain('hello');
  };
  return { runtime, log, expectDelivery };
}

test.for(['frozen', 'down'] as const)(
  "an idle worker's health is degraded while the broker is %s, and the worker handles messages again afterwards",
  PATIENT,
  async (fault, { pulsar, proxy }) => {
    const { runtime, log, expectDelivery } = await startWorker(pulsar.newTopic(), { serviceUrl: proxy.serviceUrl });
    FAULTS[fault](proxy);
    await expect.poll(() => runtime.health()[0]?.reason, POLL).toContain(`:${proxy.port}`);
    expect(runtime.health()[0]?.state).toBe('degraded');
    proxy.heal();
    await expect.poll(() => runtime.health()[0]?.state, POLL).toBe('running');

    expect(log.join()).toMatch(/progress stalled.*stall ended/);
    expect(log.join().includes('broker connection failed or was lost')).toBe(fault === 'down');
    await expectDelivery();
  },
);

test('a worker starts although the first host of its URL is not ready', PATIENT, async ({ pulsar }) => {
  const unready = closedAfterTest(
    await WireServer.start({
      LOOKUP: ({ requestId }, peer) => peer.send('LOOKUP_RESPONSE', { requestId, response: 2, error: 6 }),
    }),
  );
  const serviceUrl = `${unready.url},${new URL(pulsar.serviceUrl).host}`;
  const { expectDelivery } = await startWorker(pulsar.newTopic(), { serviceUrl, random: () => 0 });
  await expectDelivery();
});

test.for([
  ['pulsar', 'adminUrl', 'this port speaks HTTP'],
  ['pulsar+ssl', 'adminUrl', 'this port does not speak TLS'],
  ['pulsar+ssl', 'serviceUrl', 'this port does not speak TLS'],
] as const)(
  'a worker that connects with %s:// to the port of %s logs "%s" on its first attempt',
  PATIENT,
  async ([scheme, port, cause], { pulsar }) => {
    const log: string[] = [];
    const serviceUrl = `${scheme}://${new URL(pulsar.address[port]).host}`;
    await expect(startWorker(pulsar.newTopic(), { serviceUrl, operationTimeoutMs: 0 }, log)).rejects.toThrow(cause);
    expect(log[0]).toContain(cause);
  },
);

test.for(['frozen', 'down'] as const)(
  'with the broker %s, a busy worker still exits with code 0 on SIGTERM and reports an incomplete shutdown',
  PATIENT,
  async (fault, { pulsar, proxy }) => {
    const program = await bundledProgram('test/support/process/draining-worker.ts');
    const child = spawn(process.execPath, [...program, proxy.serviceUrl, pulsar.newTopic()], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    onTestFinished(() => void child.kill('SIGKILL'));
    let output = '';
    child.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
    await expect.poll(() => output.match(/running|published/g), POLL).toHaveLength(5);
    FAULTS[fault](proxy);
    child.kill('SIGTERM');

    expect(await once(child, 'close')).toEqual([0, null]);
    expect(output).toContain('{"complete":false,"alive":[]}');
  },
);
