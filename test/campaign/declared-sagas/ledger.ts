// The providers' books, by idempotency key. They notice a wrong request as it arrives.
import type { Step } from './program.js';

export interface Request {
  readonly orderId: string;
  readonly step: Step;
  /** The step's name, and the item for a map. */
  readonly label: string;
  /** The labels of the payments that come before the step, in its run and in those of its ancestors. */
  readonly paidBy: readonly string[];
  /** Whether it belongs to a child that its parent keeps in any case. */
  readonly isOutsideSaga: boolean;
}

export interface Effect extends Request {
  /** Whether the step's function or handler has returned. */
  isAnswered: boolean;
  /** The key of the compensation, or `by hand`. */
  undoneBy: string | undefined;
}

export class Ledger {
  readonly effects = new Map<string, Effect>();
  readonly violations: string[] = [];

  standing(orderId: string): readonly Effect[] {
    return [...this.effects.values()].filter((each) => each.orderId === orderId && each.undoneBy === undefined);
  }

  /** A mail may be sent again. A retry with `keepFinished` repeats no other finished work. */
  add(key: string, request: Request): void {
    if (this.effects.has(key)) return;
    const { orderId, label, step } = request;
    const isTwice = step.work !== 'mail' && this.standing(orderId).some((each) => each.label === label);
    if (isTwice) this.violations.push(`${orderId}: ${label} is done twice`);
    const isPaid = request.paidBy.every((payment) => this.standing(orderId).some((each) => each.label === payment));
    if (step.work === 'shipment' && !isPaid) this.violations.push(`${orderId}: ${label} ships after a refund`);
    this.effects.set(key, { ...request, isAnswered: false, undoneBy: undefined });
  }

  refund(paymentKey: string, refundKey: string): void {
    const payment = this.effects.get(paymentKey)!;
    const { orderId, label, undoneBy = refundKey } = payment;
    if (undoneBy !== refundKey) this.violations.push(`${orderId}: ${label} is refunded twice`);
    if (payment.undoneBy === undefined) this.#checkRefund(payment);
    payment.undoneBy = refundKey;
  }

  /** Undoes what these steps have done, as the compensation of a child or an operator does. */
  undoAll(orderId: string, steps: readonly Step[], undoneBy: string): void {
    const names = new Set(steps.map(({ name }) => name));
    const effects = this.standing(orderId).filter(({ step, isOutsideSaga }) => names.has(step.name) && !isOutsideSaga);
    for (const effect of effects) {
      if (effect.step.work === 'shipment') this.violations.push(`${orderId}: ${effect.label} had to be recalled`);
      effect.undoneBy = undoneBy;
    }
  }

  #checkRefund({ orderId, label }: Effect): void {
    for (const later of this.standing(orderId).filter(({ paidBy }) => paidBy.includes(label))) {
      if (later.step.work === 'shipment') {
        this.violations.push(`${orderId}: ${label} is refunded, although ${later.label} has shipped`);
      } else if (later.step.work === 'undeclared' && !later.isAnswered) {
        this.violations.push(`${orderId}: ${label} is refunded, although ${later.label} is in doubt`);
      }
    }
  }
}
