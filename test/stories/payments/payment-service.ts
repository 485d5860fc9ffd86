// The service of docs/guides/workflows/payments.md, as it is printed.
import { loadRecipe } from '../support/runbook-commands.js';

const BANK_METHODS = ['findUnrefunded', 'charge', 'isRefunded', 'refund'] as const;

export type BankMethod = (typeof BANK_METHODS)[number];
export type BankCall = (method: BankMethod, ...args: unknown[]) => Promise<unknown>;

export interface PaymentService {
  charge(reference: string, cents: number, idempotencyKey: string): Promise<string>;
  refund(paymentId: string): Promise<void>;
  refundIfPaid(reference: string): Promise<void>;
}

const { Payments } = loadRecipe('payments', 'payments.ts') as { Payments: new (bank: object) => PaymentService };

export function paymentService(call: BankCall): PaymentService {
  return new Payments(Object.fromEntries(BANK_METHODS.map((method) => [method, call.bind(undefined, method)])));
}
