// An observer plugin that counts outcomes and records dead letter reasons. Errors thrown by an observer are logged and
// do not affect the message.
import type { OutcomeKind, Plugin, SettlementReport } from 'pulsework';

export class OutcomeCounter implements Plugin {
  readonly name = 'outcome-counter';
  readonly counts = new Map<OutcomeKind, number>();
  readonly deadLetters: string[] = [];
  readonly #onEnded: () => void;

  /** @param onEnded called when a message is acknowledged or dead-lettered */
  constructor(onEnded: () => void) {
    this.#onEnded = onEnded;
  }

  onSettled(report: SettlementReport): void {
    this.counts.set(report.outcome, (this.counts.get(report.outcome) ?? 0) + 1);
    if (report.settlement === 'acknowledge' || report.settlement === 'dead-letter') this.#onEnded();
  }

  onDeadLettered({ handler, cause, failure, attempt }: SettlementReport): void {
    this.deadLetters.push(`${handler}, attempt ${attempt}: ${cause ?? ''}, ${failure?.reason ?? ''}`);
  }
}
