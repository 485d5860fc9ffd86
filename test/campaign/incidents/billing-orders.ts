// Sends orders to services/failing-billing.ts, and checks what became of them.
import assert from 'node:assert/strict';
import type { DeadLetter } from 'pulsework/operations';
import type { HealthyWork } from './healthy-work.js';
import type { Site } from './site.js';

export const BILLING = new URL('services/failing-billing.ts', import.meta.url);

export async function sendOrders(site: Site, ids: readonly string[], fields: object = {}): Promise<void> {
  for (const id of ids) await site.publish('orders', { id, cents: 100, ...fields }, { key: id });
}

export function keepCharging(site: Site): HealthyWork {
  return site.keepBusy({ send: (id) => sendOrders(site, [id]), effects: ['charge'] });
}

export function untilBillingLetters(site: Site, count: number): Promise<void> {
  return site.untilLetters('orders', 'billing', count);
}

export async function letterOf(site: Site, key: string): Promise<DeadLetter> {
  const [letter] = await site.json<DeadLetter>(`pulsework dead-letters list --key ${key} --json`);
  assert(letter, `${key} has no dead letter`);
  return letter;
}
