// Answers the guarded globals while the code of one execution runs.
import type { ErrorSubcode } from '../../core/base/error-subcodes.js';
import type { GuardedRun, NondeterministicCall } from '../../ports/workflow/nondeterminism-detector.js';
import type { JudgeCall } from '../define/determinism.js';
import type { JournalFormat } from './journal-format.js';

/** The workflow's time stands still during a turn, so a loop that waits for the clock would never end. */
const MAX_CLOCK_READS_PER_TURN = 200_000;

export interface GuardedHost {
  readonly turn: number;
  readonly nowMs: number;
  readonly isInWorkflowCode: boolean;
  block(sentence: string, subcode?: ErrorSubcode): void;
}

export class GuardedExecution implements GuardedRun {
  readonly #host: GuardedHost;
  readonly #format: Pick<JournalFormat, 'require'>;
  readonly #judge: JudgeCall;
  #turn = 0;
  #clockReadCount = 0;

  constructor(host: GuardedHost, format: Pick<JournalFormat, 'require'>, judge: JudgeCall) {
    this.#host = host;
    this.#format = format;
    this.#judge = judge;
  }

  get isRunning(): boolean {
    return this.#host.isInWorkflowCode;
  }

  readClock(findLine: () => string | undefined): number | undefined {
    const { turn, nowMs } = this.#host;
    if (turn !== this.#turn) this.#clockReadCount = 0;
    this.#turn = turn;
    this.#clockReadCount += 1;
    if (this.#clockReadCount <= MAX_CLOCK_READS_PER_TURN) {
      this.#format.require('workflowClock');
      return nowMs;
    }
    if (this.#clockReadCount === MAX_CLOCK_READS_PER_TURN + 1) {
      const alternative = 'flow.sleep(), because the clock stands still until the code waits';
      this.report({
        expression: 'the clock in a loop',
        deterministicAlternative: alternative,
        sourceLocation: findLine(),
      });
    }
    // The system's time ends the loop.
    return undefined;
  }

  report(call: NondeterministicCall): boolean {
    const reason = this.#judge(call);
    if (reason !== undefined) this.#host.block(reason, 'NOT_DETERMINISTIC');
    return reason !== undefined;
  }
}
