// Helpers for the tests of idempotent(): a store, a clock, a recorded log and simulated workers.
import {
  idempotent,
  memoryIdempotencyStore,
  type Delivery,
  type IdempotencyStore,
  type LogFields,
  type Outcome,
  type OutgoingMessage,
} from 'pulsework';
import { FakeClock } from 'pulsework/testing';
import { expect } from 'vitest';
import { PreEncodedMessage } from '../../../../src/core/formats/recorded-outcome.js';
import type { IdempotentRunContext } from '../../../../src/handlers/effects/idempotent.js';
import { TransactionMonitor } from '../../../../src/handlers/effects/transaction-monitor.js';

export const LEASE_MS = 3_000;
export const TTL_MS = 60_000;

export interface Order {
  readonly id: string;
}

export class IdempotencyWorld {
  readonly clock = new FakeClock(0);
  store: IdempotencyStore = memoryIdempotencyStore();
  readonly logged: { readonly level: string; readonly message: string; readonly fields: LogFields | undefined }[] = [];
  aborts = new AbortController();

  context(process = 'host/1'): IdempotentRunContext {
    const log = (level: string) => (message: string, fields?: LogFields) =>
      void this.logged.push({ level, message, fields });
    const logger = { debug: log('debug'), info: log('info'), warn: log('warn'), error: log('error') };
    return {
      clock: this.clock,
      // Without time limits: their timers would hide those of the leases.
      calls: { run: (_what, call) => call(), acquire: (_what, call) => call() },
      logger,
      transactionMonitor: new TransactionMonitor(logger),
      run: { signal: this.aborts.signal, interruption: undefined, limit: () => undefined },
      ruled: () => undefined,
      scopePeers: new Set(),
      payloadBytes: null,
      firstPublishTimeMs: undefined,
      isOriginal: true,
      processName: process,
      random: () => 0.5,
      provenanceOf: () => ({}),
      prepare: async (message, index) =>
        new PreEncodedMessage(`persistent://public/default/${message.topic.name}`, {
          payload: new TextEncoder().encode(JSON.stringify(message.payload)),
          properties: { 'pulsework-message-id': `1:2:-1/${process}/${index}` },
        }),
    };
  }

  deliveryOf(id: string, handler = 'Billing.charge'): Delivery<Order> {
    const { signal } = this.aborts;
    const fields = { payload: { id }, originId: '1:2:-1', subscription: 'billing', handler, signal };
    return { ...fields, properties: {} } as unknown as Delivery<Order>;
  }

  run(
    next: () => Outcome | Promise<Outcome>,
    { key = 'order-1', handler, process }: { key?: string; handler?: string; process?: string } = {},
  ): Promise<Outcome> {
    const { store } = this;
    const idempotency = idempotent<Order>({
      key: ({ payload }) => payload.id,
      scope: `billing/${handler ?? 'Billing.charge'}`,
      store,
      ttlMs: TTL_MS,
      leaseMs: LEASE_MS,
    });
    return idempotency.around(this.deliveryOf(key, handler), next, this.context(process));
  }
}

/** The messages of an outcome as they will be published. */
export function messagesOf(outcome: Outcome): readonly unknown[] {
  const { messages } = outcome as { messages: readonly OutgoingMessage[] };
  return messages.map((each) => (each instanceof PreEncodedMessage ? each.message : expect.unreachable('not encoded')));
}

/** A handler that ends when told to. */
export function slowRun(): { readonly next: () => Promise<Outcome>; readonly end: (outcome: Outcome) => void } {
  let end: (outcome: Outcome) => void = () => undefined;
  const ended = new Promise<Outcome>((resolve) => (end = resolve));
  return { next: () => ended, end };
}

export function brokenStore(broken: keyof IdempotencyStore, how: () => Promise<never>): IdempotencyStore {
  const inner = memoryIdempotencyStore();
  return {
    name: 'broken',
    claim: (...args) => inner.claim(...args),
    renew: (...args) => inner.renew(...args),
    record: (...args) => inner.record(...args),
    release: (...args) => inner.release(...args),
    [broken]: how,
  };
}
