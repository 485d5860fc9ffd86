// The latest failures of one handler in this worker.
import { hours, minutes } from '../../core/base/options.js';
import { formatMessageId, sameMessageId, type MessageId } from '../../core/message/message-id.js';
import type { MessageKey } from '../../core/message/message.js';
import { mostCommonReason, type CountedReason } from './frequent-reasons.js';
import { formatKeyForDisplay, redactAndTruncate } from './display-text.js';
import type { ObservedRunner } from './observed-runner.js';
import type { HandlerReport, RecentFailure } from './report-types.js';

const MAX_RECENT_FAILURES = 10;
/** The most common reason is that of this many failures. */
const MAX_COUNTED_FAILURES = 100;
/** The overview counts the failures of the last minute. */
const COUNTED_FAILURE_AGE_MS = minutes(1);
/** An error text can name a person. While reports repeat it, the retention of the status topic never removes it. */
const ERROR_TEXT_LIFETIME_MS = hours(1);

/** Formatting and redaction wait until the failure is displayed. */
interface UnformattedFailure extends Pick<RecentFailure, 'atMs' | 'attempt' | 'outcome'> {
  readonly id: MessageId;
  readonly key: MessageKey | undefined;
  reason: string;
}

type FailureReport = Pick<HandlerReport, 'finalFailure' | 'recentFailures' | 'commonFailure' | 'commonFinalFailure'>;

export class RecentFailures {
  readonly #runner: ObservedRunner;
  readonly #failures: UnformattedFailure[] = [];
  readonly #permanent: UnformattedFailure[] = [];

  constructor(runner: ObservedRunner) {
    this.#runner = runner;
  }

  add(failure: UnformattedFailure): void {
    addCounted(this.#failures, failure);
    if (failure.outcome === 'failed') addCounted(this.#permanent, failure);
  }

  report(nowMs: number, limit: number): FailureReport {
    const { plan } = this.#runner;
    this.#expireTexts(nowMs);
    const newest = this.#failures.toReversed().slice(0, Math.min(limit, MAX_RECENT_FAILURES));
    const lastPermanent = this.#permanent.at(-1);
    return {
      finalFailure: lastPermanent?.reason ? redactAndTruncate(lastPermanent.reason, [plan]) : undefined,
      ...(limit > 0 && {
        commonFailure: this.#mostCommon(this.#failures, nowMs - COUNTED_FAILURE_AGE_MS),
        commonFinalFailure: this.#mostCommon(this.#permanent, nowMs - ERROR_TEXT_LIFETIME_MS),
      }),
      recentFailures: newest.map(({ id, key, reason, ...rest }) => ({
        ...rest,
        topic: id.topic,
        messageId: formatMessageId(id),
        key: key === undefined ? undefined : formatKeyForDisplay(key, plan),
        reason: redactAndTruncate(reason, [plan]),
      })),
    };
  }

  #mostCommon(failures: readonly UnformattedFailure[], afterMs: number): CountedReason | undefined {
    const newest = failures.filter(({ atMs }) => atMs > afterMs).reverse();
    const found = mostCommonReason(newest.map(({ reason }) => ({ reason, count: 1 })));
    return found && { ...found, reason: redactAndTruncate(found.reason, [this.#runner.plan]) };
  }

  #expireTexts(nowMs: number): void {
    for (const failure of [...this.#failures, ...this.#permanent]) {
      if (failure.reason && nowMs - failure.atMs >= ERROR_TEXT_LIFETIME_MS && !this.#waitsForRetry(failure.id)) {
        failure.reason = '';
      }
    }
  }

  #waitsForRetry(id: MessageId): boolean {
    for (const retry of this.#runner.waitingRetries()) if (sameMessageId(retry.id, id)) return true;
    return false;
  }
}

function addCounted(failures: UnformattedFailure[], failure: UnformattedFailure): void {
  failures.push(failure);
  if (failures.length > MAX_COUNTED_FAILURES) failures.shift();
}
