// The AI agent example in real processes, on Pulsar and PostgreSQL.
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';
import { expect, onTestFinished } from 'vitest';
import { ChatView } from '../../examples/21-ai-agent/chat-view.js';
import { bundledProgram } from '../support/process/bundled-program.js';
import { postgresUrlForTest } from '../support/servers/postgres/postgres-for-test.js';
import { test } from '../support/servers/real-pulsar/integration-test.js';

test('through kill -9, a deploy and ten reconnects, the client shows the exact text and no recorded call repeats', async ({
  pulsar,
  skip,
}) => {
  const env = {
    PULSAR_URL: pulsar.serviceUrl,
    POSTGRES_URL: await postgresUrlForTest(skip),
    SCHEMA: `agent_${randomUUID().slice(0, 8)}`,
  };
  const program = await bundledProgram('test/support/process/agent-worker.ts');
  const lines: string[] = [];
  const written = (kind: string) =>
    lines.filter((line) => line.startsWith(kind)).map((line) => line.slice(kind.length + 1));
  const api = () => written('url').at(-1);
  async function startWorker(...args: string[]) {
    const before = written('url').length;
    const child = spawn(process.execPath, [...program, ...args], { env, stdio: ['ignore', 'pipe', 'inherit'] });
    onTestFinished(() => void child.kill('SIGKILL'));
    createInterface({ input: child.stdout }).on('line', (line) => lines.push(line));
    await expect.poll(() => written('url')).toHaveLength(before + 1);
    return child;
  }

  const first = await startWorker('ann', '1', 'colleague');
  await fetch(`${api()}/chats/chat-1`, { method: 'PUT', body: 'My lamp arrived broken.' });
  const view = new ChatView();
  let reconnects = 0;
  const testEnd = new AbortController();
  onTestFinished(() => testEnd.abort());
  const following = (async () => {
    while (!view.hasEnded && !testEnd.signal.aborted) {
      await view.connect(`${api()}/chats/chat-1`, reconnects < 10 ? 3 : Infinity).then(
        () => reconnects++,
        () => setTimeout(100),
      );
    }
  })();

  await expect.poll(() => view.text).toBe('Let me look up your order. ann: The lamp cost 42 euros, and I will ask a ');
  first.kill('SIGKILL');
  const second = await startWorker('bob', '1');
  await expect.poll(() => written('token')).toHaveLength(1);
  await startWorker('cat', '2');
  second.kill('SIGTERM');
  expect(await once(second, 'exit')).toEqual([0, null]);
  const approval = await fetch(`${api()}/approvals/${written('token')[0]}`, {
    method: 'POST',
    body: '{"approved":true}',
  });
  expect(await approval.text()).toBe('accepted');
  await following;

  expect(view.text).toBe(
    'Let me look up your order. bob: The lamp cost 42 euros, and I will ask a colleague to approve a refund. cat: The money is on its way.',
  );
  expect(reconnects).toBeGreaterThan(10);
  // Only the call that the crash interrupted is made twice.
  expect(written('call')).toEqual([
    'model with 1 messages',
    'findOrder',
    'model with 3 messages',
    'model with 3 messages',
    'askForApproval',
    'refund',
    'model with 5 messages',
  ]);
});
