// A plugin that records each message's attempts and checks that no retry starts early.
import { formatMessageId, type Delivery, type Outcome, type Plugin, type SettlementReport } from 'pulsework';

export class Attempts implements Plugin {
  readonly name = 'attempts';
  readonly #keys = new Map<string, string>();
  readonly #reports = new Map<string, SettlementReport[]>();
  readonly #startedMs = new Map<string, number>();
  readonly #notBeforeMs = new Map<string, number>();
  #ended = 0;
  #onEnded: (() => void) | undefined;
  /** Attempts that started before their delay had passed. Must stay at zero. */
  early = 0;

  aroundHandler(delivery: Delivery, next: () => Outcome | Promise<Outcome>): Outcome | Promise<Outcome> {
    const message = nameOf(delivery);
    this.#keys.set(message, delivery.key ?? 'no key');
    if (Date.now() < (this.#notBeforeMs.get(message) ?? 0)) this.early += 1;
    this.#startedMs.set(message, Date.now());
    return next();
  }

  onSettled(report: SettlementReport): void {
    const message = nameOf(report);
    this.#reports.set(message, [...(this.#reports.get(message) ?? []), report]);
    if (report.settlement === 'redeliver') {
      // The delay starts when the handler ends, so the handler's start time is a safe lower bound.
      return void this.#notBeforeMs.set(message, (this.#startedMs.get(message) ?? 0) + (report.delayMs ?? 0));
    }
    this.#ended += 1;
    this.#onEnded?.();
  }

  /** Resolves once `count` messages are finished. */
  async untilEnded(count: number): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#onEnded = () => {
        if (this.#ended >= count) resolve();
      };
      this.#onEnded();
    });
  }

  /** Returns the attempts of the given handlers, sorted by message key. */
  journeys(...handlers: readonly string[]): readonly (readonly [key: string, reports: readonly SettlementReport[]])[] {
    return [...this.#reports]
      .filter(([, [first]]) => first !== undefined && handlers.includes(first.handler))
      .map(([message, reports]) => [this.#keys.get(message) ?? 'no key', reports] as const)
      .sort(([a], [b]) => a.localeCompare(b));
  }
}

function nameOf({ handler, topic, id }: Pick<Delivery, 'handler' | 'topic' | 'id'>): string {
  return `${handler} ${topic} ${formatMessageId(id)}`;
}
