// Implements `flow.log`. An execution is silent until an activation goes on with it, so queries, rehearsals and trial
// replays write nothing. Lines wait for the end of their turn, which keeps the logger out of the determinism guard.
import type { LogFields, LogLineLevel, Logger } from '../../../ports/logger.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { copyArgument } from '../../define/plain-value.js';
import type { Command } from '../command.js';

interface LogHost {
  readonly record: WorkflowRecord;
  readonly turn: number;
  readonly isInWorkflowCode: boolean;
  /** The code is certain to have come this far before, in this run or in the one that it retries or forks. */
  readonly isRepeatingWork: boolean;
  readonly unrecordedCommands: readonly Command[];
  readonly isOver: boolean;
  readonly problem: Error | undefined;
  countCall(): void;
}

interface Line {
  readonly turn: number;
  readonly level: LogLineLevel;
  readonly message: string;
  readonly fields: LogFields | undefined;
}

export class WorkflowLog {
  readonly #host: LogHost;
  #logger: Logger | undefined;
  #lines: Line[] = [];

  constructor(host: LogHost) {
    this.#host = host;
  }

  /** Returns the object that the code receives. */
  createLogger(): Logger {
    const at = (level: LogLineLevel) => (message: string, fields?: LogFields) => this.#add(level, message, fields);
    return { debug: at('debug'), info: at('info'), warn: at('warn'), error: at('error') };
  }

  /**
   * Call after the replay. Its last turns may have run for the first time: the start of the method, the result of a step
   * that ended during a pause, or corrected code. Such a turn leads to something that the journal lacks.
   */
  beginWriting(logger: Logger): void {
    const { record, turn, unrecordedCommands, isOver, problem } = this.#host;
    const isStillBlocked = problem !== undefined && record.status === 'blocked';
    const firstNewTurn = isStillBlocked ? Infinity : (unrecordedCommands[0]?.turn ?? (isOver ? turn : Infinity));
    this.#lines = this.#lines.filter((line) => line.turn >= firstNewTurn);
    this.#logger = logger;
    this.flush();
  }

  /** Call at the end of a turn. */
  flush(): void {
    if (this.#logger === undefined || this.#lines.length === 0) return;
    const { name: workflow, id } = this.#host.record;
    for (const { level, message, fields } of this.#lines.splice(0)) {
      this.#logger[level](message, { workflow, id, ...fields });
    }
  }

  #add(level: LogLineLevel, message: string, fields: LogFields | undefined): void {
    this.#host.countCall();
    const { turn, isInWorkflowCode, isRepeatingWork } = this.#host;
    if (isInWorkflowCode && isRepeatingWork) return;
    this.#lines.push({ turn, level, message, fields: copyArgument(fields) });
    if (!isInWorkflowCode) this.flush();
  }
}
