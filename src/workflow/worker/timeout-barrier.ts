// Holds back a timer that competes with a signal or a remote reply, until a marker proves that the events published
// before its deadline have been read. After an outage, those events may still be on the topic.
import { minutes, seconds } from '../../core/base/options.js';
import type { Command } from '../replay/command.js';

/** A marker may be lost, so it is repeated. The interval grows with the delay of the timer. */
const MIN_RESEND_MS = seconds(5);
const MAX_RESEND_MS = minutes(1);

function awaitsEvent({ kind, isSent }: Command): boolean {
  return kind === 'signal' || isSent;
}

export class TimeoutBarrier {
  readonly #sendMarker: (nowMs: number) => void;
  #readUpToMs = -Infinity;
  #nextResendMs = -Infinity;

  constructor(sendMarker: (nowMs: number) => void) {
    this.#sendMarker = sendMarker;
  }

  /** Timers need no attention before this time, unless an event arrives. */
  get delayedUntilMs(): number {
    return this.#nextResendMs;
  }

  onMarkerReceived(sentMs: number): void {
    this.#readUpToMs = Math.max(this.#readUpToMs, sentMs);
    this.#nextResendMs = -Infinity;
  }

  /** Whether the earliest expired timer has to wait. Sends a marker if one is needed. */
  delaysTimer(open: readonly Command[], hasSignalHandlers: boolean, nowMs: number): boolean {
    const dueMs = open.reduce((earliest, command) => Math.min(earliest, command.dueMs ?? Infinity), Infinity);
    if (dueMs > nowMs || dueMs <= this.#readUpToMs || !(hasSignalHandlers || open.some(awaitsEvent))) {
      this.#nextResendMs = -Infinity;
      return false;
    }
    if (nowMs >= this.#nextResendMs) {
      this.#nextResendMs = nowMs + Math.min(MAX_RESEND_MS, Math.max(MIN_RESEND_MS, nowMs - dueMs));
      this.#sendMarker(nowMs);
    }
    return true;
  }
}
