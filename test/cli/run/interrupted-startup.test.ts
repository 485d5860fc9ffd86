// A signal ends `pulsework run` during startup, and the config's hooks stay paired.
import { defineHandler, success } from 'pulsework';
import type { PulseworkConfig } from 'pulsework/operations';
import { of } from 'rxjs';
import { expect, it, vi } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { startCli, type CliResult } from '../../support/fixtures/run-cli.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';

const handlers = [
  defineHandler({ name: 'charge', source: 'orders', subscription: 'billing', handle: () => success() }),
];
const logger = { debug() {}, info() {}, warn() {}, error() {} };

/** Sends SIGTERM once the startup has called `hang`, which never resolves. */
async function interrupt(configFor: (hang: () => Promise<void>) => PulseworkConfig): Promise<CliResult> {
  const env = { PULSAR_URL: closedAfterTest(await startDevBroker()).serviceUrl };
  const hanging = Promise.withResolvers<void>();
  const config = configFor(() => {
    hanging.resolve();
    return Promise.withResolvers<void>().promise;
  });
  const worker = startCli(['run', '--no-health'], { env, config: { handlers, logger, ...config } });
  await hanging.promise;
  worker.signal('SIGTERM');
  return worker.done;
}

it('calls onStop once if the signal arrives after onStart', async () => {
  const onStop = vi.fn<() => void>();

  const result = await interrupt((hang) => ({ onStop, plugins: [{ name: 'slow', onStart: hang }] }));

  expect(result).toMatchObject({ code: 130, stderr: 'error: stopped during startup by SIGTERM\n' });
  expect(onStop).toHaveBeenCalledTimes(1);
});

it('does not call onStop if the signal arrives during onStart', async () => {
  const onStop = vi.fn<() => void>();

  const { code } = await interrupt((hang) => ({ onStart: hang, onStop }));

  expect(code).toBe(130);
  expect(onStop).not.toHaveBeenCalled();
});

it('warns and keeps the exit code if onStop throws', async () => {
  const onStop = (): Promise<void> => Promise.reject(new Error('the pool is closed'));

  const { code, stderr } = await interrupt((hang) => ({ onStop, plugins: [{ name: 'slow', onStart: hang }] }));

  expect(code).toBe(130);
  expect(stderr).toContain('warning: the "onStop" hook failed: the pool is closed');
});

it('fails by itself if onStart has returned an Observable', async () => {
  const env = { PULSAR_URL: closedAfterTest(await startDevBroker()).serviceUrl };
  const config = { handlers, logger, onStart: () => of(1) };

  const { code, stderr } = await startCli(['run', '--no-health'], { env, config }).done;

  expect(code).not.toBe(0);
  expect(stderr).toContain('lastValueFrom');
});
