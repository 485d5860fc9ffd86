// A service in which `charge` and `audit` read orders, and `mailer` reads the receipts of `charge`.
import { consoleLogger, defineHandler, hours, poison, retryAfter, success, topic } from 'pulsework';
import type { PulseworkConfig } from 'pulsework/operations';
import { expect } from 'vitest';
import type { ReplayJob } from '../../src/tools/dashboard/routes/replay.js';
import type { RedriveOrPurgeJob } from '../../src/tools/operations/dead-letters/browsing/types.js';
import type { FindResult } from '../../src/tools/operations/messages/types.js';
import { callApi } from '../support/dashboard-api.js';
import { startWithDashboard } from './charging-service.js';

export const WAIT = { timeout: 120_000, interval: 100 };

const orders = topic('orders');
const receipts = topic('receipts');

type OrderTransport = Parameters<typeof startWithDashboard>[1];

export async function startOrderService(transport?: OrderTransport, config: PulseworkConfig = {}) {
  /** The keys that each handler has finished. */
  const ledger = { charge: [] as unknown[], audit: [] as unknown[], mailer: [] as unknown[] };
  /** `charge` dead-letters a declined key, and `audit` retries a busy one after an hour. */
  const faults = { declined: new Set<unknown>(), busy: new Set<unknown>() };
  const charge = defineHandler({
    name: 'charge',
    source: orders,
    subscription: 'charge',
    publishes: [receipts],
    redact: [/"passport":\s*"[^"]*"/g, /tok_\w+/g],
    handle({ key }) {
      if (faults.declined.has(key)) return poison('declined');
      ledger.charge.push(key);
      return success(receipts.message(key));
    },
  });
  const audit = defineHandler({
    name: 'audit',
    source: orders,
    subscription: 'audit',
    retryTopic: true,
    handle({ key }) {
      if (faults.busy.has(key)) return retryAfter(hours(1));
      ledger.audit.push(key);
      return success();
    },
  });
  const mailer = defineHandler({
    name: 'mailer',
    source: receipts,
    subscription: 'mailer',
    handle({ payload }) {
      ledger.mailer.push(payload);
      return success();
    },
  });
  const { board, runtime } = await startWithDashboard(
    { handlers: [charge, audit, mailer], status: true, logger: consoleLogger({ level: 'silent' }), ...config },
    transport,
  );
  const call = async <T>(path: string, body?: object): Promise<T> => (await callApi<T>(board, path, body)).body;

  const publish = async (...keys: string[]): Promise<void> => {
    for (const key of keys) await runtime.publisher(orders).publish({ key }, { key });
  };

  /** What the Messages view says of the order with this key. */
  const fateOf = async (key: string, handler: string) => {
    const { messages } = await call<FindResult>(`messages?term=${key}`);
    return messages[0]?.handlers.find((each) => each.handler === handler);
  };

  const expectState = (key: string, handler: string, state: string): Promise<void> =>
    expect.poll(async () => (await fateOf(key, handler))?.state, WAIT).toBe(state);

  const endOfReplay = async (): Promise<ReplayJob> => {
    await expect.poll(() => call('replay'), WAIT).toMatchObject({ isRunning: false });
    return call<ReplayJob>('replay');
  };

  const replay = async (fields: object): Promise<ReplayJob> => {
    expect(await callApi(board, 'replay', { sinceMs: 1, ...fields })).toMatchObject({ status: 200 });
    return endOfReplay();
  };

  const redriveCharge = async (): Promise<void> => {
    await expect.poll(() => call('dead-letters/letters'), WAIT).toMatchObject({ total: 1 });
    const { id } = await call<RedriveOrPurgeJob>('dead-letters/prepare', { action: 'redrive', handler: 'charge' });
    const job = (): Promise<unknown> => call(`dead-letters/change?change=${id}`);
    await expect.poll(job, WAIT).toMatchObject({ state: 'counted' });
    await call('dead-letters/confirm', { change: id });
    await expect.poll(job, WAIT).toMatchObject({ state: 'done', progress: { completed: 1 } });
  };

  const actions = { call, publish, fateOf, expectState, replay, endOfReplay, redriveCharge };
  return { board, runtime, orders: runtime.publisher(orders), ledger, faults, ...actions };
}
