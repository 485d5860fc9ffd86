// The program behind `npm run demo`.
import { minutes } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { expect, test } from 'vitest';
import { runProgram } from '../../support/process/run-node.js';

test('the demo prints a sign-in link and exits cleanly on Ctrl+C', async () => {
  const signal = { name: 'SIGINT', after: 'Dashboard:' } as const;
  const run = await runProgram('examples/demo/main.ts', { signal, env: { PORT: '0' } });
  expect(run).toMatchObject({ stderr: '', exit: 0 });
  expect(run.stdout).toMatch(/http:\/\/127\.0\.0\.1:\d+\/#token=/);
});

test('a broker with a message TTL leaves no timer after it closes', async () => {
  const clock = new FakeClock();
  const transport = embedded({ clock, options: { messageTtlMs: minutes(30) } });
  await clock.advanceBy(minutes(6));
  await transport.close();
  expect(clock.pendingTimers).toEqual([]);
});
