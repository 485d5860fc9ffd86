// An application on the development broker whose every effect is written to a ledger, which deduplicates nothing.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  consoleLogger,
  days,
  defineHandler,
  hours,
  idempotent,
  memoryIdempotencyStore,
  poison,
  retryAfter,
  success,
  topic,
  type HandlerDefinition,
} from 'pulsework';
import { startApplication, type PulseworkConfig } from 'pulsework/operations';
import { wire } from 'pulsework/wire';
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, onTestFinished } from 'vitest';
import { z } from 'zod';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { runCli, type CliResult } from '../../support/fixtures/run-cli.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';
import { storeWith } from '../../support/workflow/store-with.js';

const MARKER = 'marker';

class Ledger {
  readonly effects: string[] = [];
  /** The services that refuse their calls. */
  readonly down = new Set<string>();
  readonly refusals: string[] = [];
  markerCount = 0;

  /** @returns false if the service is down */
  call(service: string, subject?: string): boolean {
    const isMarker = subject?.startsWith(MARKER) === true;
    if (isMarker) this.markerCount += 1;
    else (this.down.has(service) ? this.refusals : this.effects).push([service, subject].join(' ').trim());
    return isMarker || !this.down.has(service);
  }
}

function createHandlers(ledger: Ledger): HandlerDefinition[] {
  const named = (name: string) => ({ name, source: topic<string>(name), subscription: name });
  const sender =
    (name: string) =>
    ({ payload }: { readonly payload: string }) =>
      ledger.call(name, payload) ? success() : poison('down');
  const once = idempotent<string>({
    key: ({ payload }) => payload,
    scope: 'once',
    store: memoryIdempotencyStore(),
    ttlMs: days(1),
  });
  return [
    defineHandler({ ...named('mail'), handle: sender('mail') }),
    defineHandler({ ...named('bill'), idempotent: once, handle: sender('bill') }),
    defineHandler({
      ...named('book'),
      type: 'key-shared',
      ordering: 'key',
      onDeadLetter: 'block-key',
      handle: sender('book'),
    }),
    defineHandler({
      ...named('hook'),
      retryTopic: true,
      handle: ({ payload }) => (ledger.call('hook', payload) ? success() : retryAfter(hours(1), 'down')),
    }),
  ];
}

/** An order's input chooses its code. */
function defineOrder(ledger: Ledger, tokens: string[]) {
  return defineWorkflow({
    name: 'order',
    version: 1,
    input: z.enum(['plain', 'held', 'backoff', 'loan', 'approval', 'tips', 'monthly', MARKER]),
    async run(flow, plan): Promise<void> {
      if (plan === MARKER) return;
      const call = (service: string) => () => (ledger.call(service) ? null : poison('down'));
      await flow.step('charge', call('charge'), { compensate: call('refund') });
      if (plan === 'loan') {
        try {
          await flow.sleep('loan', days(1));
        } finally {
          await flow.step('recall', call('recall'));
          await flow.signal('returned');
          await flow.step('deposit', call('deposit'));
        }
      }
      if (plan === 'approval') {
        const { token, result } = await flow.callback('approval', { payload: z.null(), timeoutMs: days(1) });
        await flow.step('ask', () => void tokens.push(token));
        await result;
      }
      while (plan === 'tips') await flow.signal('tip').then(() => flow.step('tip', call('tip')));
      while (plan === 'monthly') await flow.sleep('month', days(30)).then(() => flow.step('bill', call('bill')));
      const ship = (): unknown => {
        if (ledger.call('ship')) return null;
        if (plan === 'held') throw new Error('no answer');
        return plan === 'backoff' ? retryAfter(hours(1), 'busy') : poison('down');
      };
      await flow.step('ship', ship, plan === 'held' ? { redelivery: { maxDeliveries: 1 }, onExhausted: 'hold' } : {});
    },
  });
}

export type Shop = Awaited<ReturnType<typeof openShop>>;

export async function openShop() {
  const dev = closedAfterTest(await startDevBroker());
  const cwd = mkdtempSync(join(tmpdir(), 'pulsework-repeat-'));
  onTestFinished(() => rmSync(cwd, { recursive: true, force: true }));
  const ledger = new Ledger();
  const tokens: string[] = [];
  const handlers = createHandlers(ledger);
  const store = storeWith(memoryWorkflowStore(), { name: 'shared', close: async () => undefined });
  const config: PulseworkConfig = {
    handlers,
    status: true,
    logger: consoleLogger({ level: 'silent' }),
    workflows: { store, definitions: [defineOrder(ledger, tokens)], scanIntervalMs: 100 },
  };
  const startWorker = async (extra: PulseworkConfig = {}) => {
    const application = await startApplication({ ...config, ...extra }, wire({ serviceUrl: dev.serviceUrl }));
    closedAfterTest(application.runtime);
    return { runtime: application.runtime, workflows: application.workflows! };
  };
  const { runtime, workflows } = await startWorker();
  const run = (line: string, extra: PulseworkConfig = {}): Promise<CliResult> =>
    runCli(line.split(' '), { cwd, env: { PULSAR_URL: dev.serviceUrl }, config: { ...config, ...extra } });
  const publish = (name: string, payload: string) => runtime.publisher(topic(name)).publish(payload, { key: 'k' });
  const untilStatus = (status: string, id = 'A-1') =>
    expect.poll(async () => (await workflows.describe('order', id))?.status).toBe(status);

  /** Returns once the workers have handled work that was sent after everything else. */
  async function letMarkersPass(): Promise<void> {
    const expected = ledger.markerCount + handlers.length;
    const id = `${MARKER}-${expected}`;
    for (const { name } of handlers) await runtime.publisher(topic(name)).publish(id, { key: MARKER });
    await workflows.start('order', { id, input: MARKER });
    await untilStatus('completed', id);
    await expect.poll(() => ledger.markerCount).toBe(expected);
  }

  return { cwd, ledger, tokens, runtime, workflows, startWorker, run, publish, untilStatus, letMarkersPass };
}
