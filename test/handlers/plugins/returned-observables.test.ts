// Pulsework never subscribes to an Observable, so a hook that returns one has not done its work.
import { defer, lastValueFrom } from 'rxjs';
import { expect, it, onTestFinished, vi } from 'vitest';
import { defineHandler, success, topic } from '../../../src/index.js';
import type { PulseworkConfig } from '../../../src/operations.js';
import { auditLog } from '../../../src/plugins.js';
import { testRuntime } from '../../../src/testing.js';
import { problemLog } from '../../support/problem-log.js';

/** Untyped, because JavaScript lets a hook return anything. */
type Hooks = object;

const orders = topic<string>('orders');
const handlers = [defineHandler({ name: 'billing', source: orders, subscription: 'billing', handle: () => success() })];
const START_HOOKS = [
  { owner: 'the config', configOf: (hooks: Hooks): PulseworkConfig => ({ handlers, ...hooks }) },
  {
    owner: 'a plugin',
    configOf: (hooks: Hooks): PulseworkConfig => ({ handlers, plugins: [{ name: 'p', ...hooks }] }),
  },
];

it.each(START_HOOKS)('a worker does not start if onStart of $owner returns an Observable', async ({ configOf }) => {
  const migrate = vi.fn<() => Promise<void>>();

  await expect(testRuntime(configOf({ onStart: async () => defer(migrate) }))).rejects.toMatchObject({
    code: 'START_FAILED',
    message: expect.stringContaining('lastValueFrom') as unknown,
  });
  expect(migrate).not.toHaveBeenCalled();
});

it.each(START_HOOKS)('a worker starts if onStart of $owner awaits its Observable', async ({ configOf }) => {
  const migrate = vi.fn<() => Promise<void>>().mockResolvedValue();
  const kit = await testRuntime(configOf({ onStart: () => lastValueFrom(defer(migrate)) }));
  onTestFinished(() => kit.close());

  expect(migrate).toHaveBeenCalledOnce();
});

it('an audit record counts as failed if its writer returns an Observable', async () => {
  const { logger, problems } = problemLog();
  const untyped: object = { write: () => defer(async () => undefined) };
  const audit = auditLog({ write() {}, ...untyped });
  const kit = await testRuntime({ handlers, plugins: [audit], logger });
  onTestFinished(() => kit.close());
  await kit.publish(orders, 'a');
  await kit.settled();

  expect(audit.counts).toMatchObject({ written: 0, failed: 1 });
  expect(problems()).toMatch(/audit records could not be written.*lastValueFrom/s);
});
