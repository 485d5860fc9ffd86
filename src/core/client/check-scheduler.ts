// Runs the periodic checks that ask a broker a question. A check backs off while its answers do not change, and the
// checks of one subject run together, so that they can share one request.
import { minutes } from '../base/options.js';
import { Alarm, type Timers } from '../base/async/timers.js';

/** How long an idle worker may take to notice a problem. */
export const IDLE_CHECK_INTERVAL_MS: number = minutes(1);

export interface CheckClock extends Timers {
  elapsedMs(): number;
}

/** Only the questions of one client are merged, because another may have a different cluster or role. */
export interface CheckSubject {
  readonly client: object;
  readonly name: string;
}

/** `active` keeps the shortest pause, `unchanged` lengthens it, and `finished` stops the check until `wake`. */
export type CheckResult = 'active' | 'unchanged' | 'finished';

export interface CheckOptions {
  readonly subject?: CheckSubject | undefined;
  /** The pause before the first run, and after an `active` one. */
  readonly minPauseMs: number;
  /** @default minPauseMs */
  readonly maxPauseMs?: number | (() => number) | undefined;
  /** The factor by which each `unchanged` run lengthens the pause. @default 2 */
  readonly growth?: number | undefined;
  readonly jitter?: ((pauseMs: number) => number) | undefined;
  /** Must not reject. The next pause starts when it has ended. @param pauseMs the pause before this run. */
  readonly run: (pauseMs: number) => Promise<CheckResult>;
}

export interface ScheduledCheck {
  /** Starts the check, or returns it to its shortest pause. Cheap enough to call for every message. */
  wake(): void;
  /** A run in progress finishes. Later calls of `wake` are ignored. */
  close(): void;
}

const schedulerByClock = new WeakMap<CheckClock, CheckScheduler>();

export class CheckScheduler {
  readonly #clock: CheckClock;
  readonly #checksBySubject = new SubjectMap<Set<Check>>();
  readonly #pendingAnswers = new SubjectMap<Promise<unknown>>();

  private constructor(clock: CheckClock) {
    this.#clock = clock;
  }

  /** A process has one clock, and therefore one scheduler. */
  static of(clock: CheckClock): CheckScheduler {
    const scheduler = schedulerByClock.get(clock) ?? new CheckScheduler(clock);
    schedulerByClock.set(clock, scheduler);
    return scheduler;
  }

  /** The check first runs one pause after `wake`. */
  add(options: CheckOptions): ScheduledCheck {
    const { subject } = options;
    const peers = (subject && this.#checksBySubject.get(subject)) ?? new Set<Check>();
    if (subject !== undefined) this.#checksBySubject.set(subject, peers);
    const check = new Check(this.#clock, options, peers);
    peers.add(check);
    return {
      wake: () => check.wake(),
      close: () => {
        check.close();
        const wasOpen = peers.delete(check);
        if (wasOpen && peers.size === 0 && subject !== undefined) this.#checksBySubject.delete(subject);
      },
    };
  }

  /** Calls `request`, unless the same question is already waiting for its answer. */
  ask<Answer>(question: CheckSubject, request: () => Promise<Answer>): Promise<Answer> {
    const pending = this.#pendingAnswers.get(question) as Promise<Answer> | undefined;
    if (pending !== undefined) return pending;
    const answer = request();
    const forget = (): void => this.#pendingAnswers.delete(question);
    this.#pendingAnswers.set(question, answer);
    answer.then(forget, forget);
    return answer;
  }
}

class Check {
  readonly #clock: CheckClock;
  readonly #options: CheckOptions;
  readonly #alarm: Alarm;
  #pauseMs: number;
  #pauseStartMs = 0;
  #isRunning = false;
  #wasWokenDuringRun = false;

  /** @param peers the checks of its subject, including itself. */
  constructor(clock: CheckClock, options: CheckOptions, peers: ReadonlySet<Check>) {
    this.#clock = clock;
    this.#options = options;
    this.#pauseMs = options.minPauseMs;
    this.#alarm = new Alarm(clock, () => {
      for (const check of [...peers]) if (check === this || check.#mayRunEarly()) void check.#run();
    });
  }

  wake(): void {
    const { minPauseMs } = this.#options;
    if (this.#isRunning) this.#wasWokenDuringRun = true;
    else if (!this.#alarm.isSet || this.#pauseMs > minPauseMs) this.#pause(minPauseMs);
  }

  close(): void {
    this.#alarm.close();
  }

  /** Of two checks with equal pauses, one has always waited for half of it when the other is due. */
  #mayRunEarly(): boolean {
    return this.#alarm.isSet && this.#clock.elapsedMs() - this.#pauseStartMs >= this.#pauseMs / 2;
  }

  async #run(): Promise<void> {
    const { run, minPauseMs, maxPauseMs = minPauseMs, growth = 2 } = this.#options;
    this.#alarm.cancel();
    this.#isRunning = true;
    const result = await run(this.#pauseMs);
    this.#isRunning = false;
    if (result === 'active' || this.#wasWokenDuringRun) this.#pause(minPauseMs);
    else if (result === 'unchanged') {
      this.#pause(Math.min(this.#pauseMs * growth, typeof maxPauseMs === 'number' ? maxPauseMs : maxPauseMs()));
    }
    this.#wasWokenDuringRun = false;
  }

  #pause(pauseMs: number): void {
    this.#pauseMs = pauseMs;
    this.#pauseStartMs = this.#clock.elapsedMs();
    this.#alarm.set(this.#options.jitter?.(pauseMs) ?? pauseMs);
  }
}

class SubjectMap<Value> {
  readonly #valuesByClient = new WeakMap<object, Map<string, Value>>();

  get({ client, name }: CheckSubject): Value | undefined {
    return this.#valuesByClient.get(client)?.get(name);
  }

  set({ client, name }: CheckSubject, value: Value): void {
    this.#valuesByClient.set(client, (this.#valuesByClient.get(client) ?? new Map<string, Value>()).set(name, value));
  }

  delete({ client, name }: CheckSubject): void {
    this.#valuesByClient.get(client)?.delete(name);
  }
}
