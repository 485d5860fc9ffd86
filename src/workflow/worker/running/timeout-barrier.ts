// Delays a timer that competes with a signal, a remote reply or a `cancelOn` trigger, until a barrier proves that the
// events published before its deadline have been read. After an outage, those events may still be on the topic.
import { minutes, seconds } from '../../../core/base/options.js';
import type { TimerTimes } from '../../records/barrier-event.js';
import type { Command } from '../../replay/command.js';
import { isStep } from '../../replay/commands/step.js';

/** A barrier may be lost, so it is repeated. The interval grows with the delay of the timer. */
const MIN_BARRIER_RESEND_DELAY_MS = seconds(5);
const MAX_BARRIER_RESEND_DELAY_MS = minutes(1);

function awaitsSignalOrReply(command: Command): boolean {
  return command.kind === 'signal' || (isStep(command) && command.isSent);
}

function timerClassOf(command: Command): keyof TimerTimes {
  return command.isDeadline || isStep(command) ? 'deadlinesMs' : 'waitsMs';
}

function dueMsOf(command: Command | undefined): number {
  return command?.dueMs ?? Infinity;
}

function earliestOf(commands: readonly Command[]): Command | undefined {
  return commands.reduce<Command | undefined>(
    (first, each) => (dueMsOf(each) < dueMsOf(first) ? each : first),
    undefined,
  );
}

export class TimeoutBarrier {
  readonly #requestBarrier: (due: TimerTimes) => void;
  #readUpTo: TimerTimes = { waitsMs: -Infinity, deadlinesMs: -Infinity };
  #timersDelayedUntilMs = -Infinity;

  constructor(requestBarrier: (due: TimerTimes) => void) {
    this.#requestBarrier = requestBarrier;
  }

  /** When the barrier is next repeated. Timers need no attention before this time, unless an event arrives. */
  get timersDelayedUntilMs(): number {
    return this.#timersDelayedUntilMs;
  }

  onBarrierReceived(sentMs: number, deadlinesMs: number = sentMs): void {
    this.#readUpTo = {
      waitsMs: Math.max(this.#readUpTo.waitsMs, sentMs),
      deadlinesMs: Math.max(this.#readUpTo.deadlinesMs, deadlinesMs),
    };
    this.#timersDelayedUntilMs = -Infinity;
  }

  /**
   * Returns the earliest expired timer that need not wait. Requests a barrier if one is needed.
   * @param isAlwaysListening the run reacts to some event, whatever it waits for
   */
  nextExpired(open: readonly Command[], isAlwaysListening: boolean, nowMs: number): Command | undefined {
    const expired = open.filter((each) => dueMsOf(each) <= nowMs);
    const competes = isAlwaysListening || open.some(awaitsSignalOrReply);
    const first = earliestOf(
      expired.filter((each) => !competes || dueMsOf(each) <= this.#readUpTo[timerClassOf(each)]),
    );
    if (first !== undefined || expired.length === 0) this.#timersDelayedUntilMs = -Infinity;
    else if (nowMs >= this.#timersDelayedUntilMs) {
      const lateMs = nowMs - dueMsOf(earliestOf(expired));
      const delayMs = Math.min(MAX_BARRIER_RESEND_DELAY_MS, Math.max(MIN_BARRIER_RESEND_DELAY_MS, lateMs));
      const nextDueMs = dueMsOf(earliestOf(open.filter((each) => dueMsOf(each) > nowMs)));
      const firstDueMs = (kind: keyof TimerTimes): number =>
        dueMsOf(earliestOf(expired.filter((each) => timerClassOf(each) === kind)));
      this.#timersDelayedUntilMs = Math.min(nowMs + delayMs, nextDueMs);
      this.#requestBarrier({ waitsMs: firstDueMs('waitsMs'), deadlinesMs: firstDueMs('deadlinesMs') });
    }
    return first;
  }
}
