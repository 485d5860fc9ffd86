// The latest failures of one handler in this worker.
import { hours } from '../../core/base/options.js';
import { formatMessageId, sameMessageId, type MessageId } from '../../core/message/message-id.js';
import type { MessageKey } from '../../core/message/message.js';
import { formatKeyForDisplay, redactAndTruncate } from './display-text.js';
import type { ObservedRunner } from './observed-runner.js';
import type { HandlerReport, RecentFailure } from './report-types.js';

const MAX_RECENT_FAILURES = 10;
/** An error text can name a person. While reports repeat it, the retention of the status topic never removes it. */
const ERROR_TEXT_LIFETIME_MS = hours(1);

/** Formatting and redaction wait until the failure is displayed. */
interface UnformattedFailure extends Pick<RecentFailure, 'atMs' | 'attempt' | 'outcome'> {
  readonly id: MessageId;
  readonly key: MessageKey | undefined;
  reason: string;
}

export class RecentFailures {
  readonly #runner: ObservedRunner;
  readonly #failures: UnformattedFailure[] = [];
  #lastPermanent: UnformattedFailure | undefined;

  constructor(runner: ObservedRunner) {
    this.#runner = runner;
  }

  add(failure: UnformattedFailure): void {
    this.#failures.push(failure);
    if (this.#failures.length > MAX_RECENT_FAILURES) this.#failures.shift();
    if (failure.outcome === 'failed') this.#lastPermanent = failure;
  }

  report(nowMs: number, limit: number): Pick<HandlerReport, 'finalFailure' | 'recentFailures'> {
    const { plan } = this.#runner;
    this.#expireTexts(nowMs);
    const newest = this.#failures.toReversed().slice(0, limit);
    return {
      finalFailure: this.#lastPermanent?.reason ? redactAndTruncate(this.#lastPermanent.reason, [plan]) : undefined,
      recentFailures: newest.map(({ id, key, reason, ...rest }) => ({
        ...rest,
        topic: id.topic,
        messageId: formatMessageId(id),
        key: key === undefined ? undefined : formatKeyForDisplay(key, plan),
        reason: redactAndTruncate(reason, [plan]),
      })),
    };
  }

  #expireTexts(nowMs: number): void {
    for (const failure of [...this.#failures, this.#lastPermanent]) {
      if (failure?.reason && nowMs - failure.atMs >= ERROR_TEXT_LIFETIME_MS && !this.#waitsForRetry(failure.id)) {
        failure.reason = '';
      }
    }
  }

  #waitsForRetry(id: MessageId): boolean {
    for (const retry of this.#runner.waitingRetries()) if (sameMessageId(retry.id, id)) return true;
    return false;
  }
}
