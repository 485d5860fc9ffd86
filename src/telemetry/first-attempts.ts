// Remembers the first span of each failing message that has no trace context, so that its retries can join that trace.
import type { SpanContext } from '@opentelemetry/api';
import type { LRUCache } from 'lru-cache';
import { countedCache } from '../core/base/bounded.js';
import { formatMessageId } from '../core/message/message-id.js';
import type { DeliveryIdentity, SettlementReport } from '../ports/telemetry.js';

/** A message that another worker finishes stays until it is evicted. */
const MAX_MESSAGES = 10_000;

export class FirstAttempts {
  readonly #spanByMessage: LRUCache<string, SpanContext> = countedCache(MAX_MESSAGES);

  find(delivery: DeliveryIdentity): SpanContext | undefined {
    return this.#spanByMessage.size === 0 ? undefined : this.#spanByMessage.get(keyOf(delivery));
  }

  record(report: SettlementReport, span: SpanContext): void {
    const { settlement, strategy } = report;
    // A copy on the retry topic carries its trace context.
    const mayRunAgain = (settlement === 'redeliver' && strategy !== 'republish') || settlement === 'block';
    if (!mayRunAgain) {
      if (this.#spanByMessage.size > 0) this.#spanByMessage.delete(keyOf(report));
    } else if (this.find(report) === undefined) {
      this.#spanByMessage.set(keyOf(report), span);
    }
  }
}

function keyOf({ handler, id }: DeliveryIdentity): string {
  return `${formatMessageId(id)} ${id.topic} ${handler}`;
}
