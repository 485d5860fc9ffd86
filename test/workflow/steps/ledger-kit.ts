// A payment whose step and compensation announce themselves on a ledger topic.
import { success, topic } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { stepResult, type ExtendedFlow, type RunningStep, type StepOptions } from 'pulsework/workflow';
import { z } from 'zod';

export const ledger = topic('ledger', { payload: z.string().max(30) });

export const charged = (step: RunningStep, payment: string = 'p1') =>
  stepResult(step, payment, ledger.message(`charge ${payment}`));

export const refunded = (payment: string) => success(ledger.message(`refund ${payment}`));

export function pay(flow: ExtendedFlow, payment: string = 'p1', options: StepOptions<string> = {}): Promise<string> {
  return flow.step('charge', (step) => charged(step, payment), { compensate: refunded, ...options });
}

export const entriesOf = (fleet: TestFleet) => fleet.published(ledger).map(({ payload }) => payload);
