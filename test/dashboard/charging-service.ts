// A service in which a handler prices each session, and a trigger starts the workflow that settles it.
import { consoleLogger, defer, defineHandler, hours, retryAfter, success, topic } from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { embedded } from 'pulsework/embedded';
import { startApplication, type PulseworkConfig } from 'pulsework/operations';
import { defineWorkflow, memoryWorkflowStore, startOn } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { closedAfterTest } from '../support/closed-after-test.js';

export const WAIT = { timeout: 60_000 };
export const sessions = topic('sessions', { payload: z.string() });
export const priced = topic('priced', { payload: z.string() });

/** The name of a session decides what the bank does with it. Its workflow has the id `s-NAME`. */
export function chargingService(idReuse?: 'after-end') {
  const captures: string[] = [];
  const pricing = defineHandler({
    ...{ name: 'pricing', source: sessions, subscription: 'pricing', publishes: [priced] },
    handle: ({ payload }) => (payload === 'unpriced' ? retryAfter(hours(1)) : success(priced.message(payload))),
  });
  const settle = defineWorkflow({
    name: 'settle',
    version: 1,
    input: z.string(),
    idReuse,
    onStepExhausted: 'hold',
    publishes: [topic('receipts')],
    triggers: [startOn(priced, { id: ({ payload }) => `s-${payload}` })],
    async run(flow, name) {
      flow.query('card', () => ({ holder: name, token: 'sk_live' }));
      await flow.step('hold', () => ({ cents: 120 }));
      const redelivery = { maxDeliveries: name === 'closed' ? 1 : 10 };
      await flow.step('authorize', ({ attempt }) => bankAnswer(name, attempt), { redelivery });
      await flow.signal('unplugged');
      await flow.step('capture', () => void captures.push(name));
    },
  });
  // Commands reject a store that is called "memory".
  const store = Object.assign(memoryWorkflowStore(), { name: 'shared' });
  const workflows = { store, definitions: [settle], redact: [/sk_\w+/] };
  return {
    captures,
    config: { handlers: [pricing], workflows, status: true, logger: consoleLogger({ level: 'silent' }) },
  };
}

function bankAnswer(name: string, attempt: number) {
  if (name === 'deferred') return defer(hours(1));
  const isRefused = name.startsWith('declined') || name === 'closed' || (name === 'flaky' && attempt === 1);
  return isRefused ? retryAfter(attempt < 3 ? 20 : hours(1), 'the bank declined card sk_live') : undefined;
}

export async function startWithDashboard(
  config: PulseworkConfig,
  transport: Parameters<typeof startApplication>[1] = embedded(),
) {
  const board = dashboard({ port: 0 });
  const { runtime, workflows } = await startApplication(
    { ...config, plugins: [...(config.plugins ?? []), board] },
    transport,
  );
  closedAfterTest(runtime);
  /** Resolves when the timeline of the session's workflow contains `text`. */
  const open = async (name: string, text = 'waits for signal', source = sessions): Promise<void> => {
    await runtime.publisher(source).publish(name);
    await expect.poll(() => workflows!.handle('settle', `s-${name}`).timeline(), WAIT).toContain(text);
  };
  return { board, runtime, open, workflows: workflows! };
}
