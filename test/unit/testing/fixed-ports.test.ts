// A test may use a production config while `pulsework dev` or another test file has the dashboard's port.
import { dashboard } from 'pulsework/dashboard';
import { testRuntime } from 'pulsework/testing';
import { expect, it, onTestFinished } from 'vitest';

it('testRuntime serves a dashboard on port 0, and leaves out one with a fixed port', async () => {
  const served = dashboard({ port: 0 });
  const first = await testRuntime({ handlers: [], plugins: [served] });
  onTestFinished(() => first.close());
  const fixed = dashboard({ port: Number(new URL(served.url ?? '').port) });

  const second = await testRuntime({ handlers: [], plugins: [fixed, { name: 'audit', after: ['dashboard'] }] });
  onTestFinished(() => second.close());

  expect(fixed.url).toBeUndefined();
});
