// Telemetry that records every call, for testing handlers and checking that each run ends exactly once.
import { formatMessageId } from '../../core/message/message-id.js';
import type { RuntimeView } from '../../ports/runtime-view.js';
import type {
  BatchObserver,
  BatchStart,
  CallObserver,
  PublishKind,
  PublishObserver,
  PublishStart,
  RunObserver,
  RunStart,
  SettlementReport,
  Telemetry,
  TransactionCall,
} from '../../ports/telemetry.js';

/** One recorded handler run. */
export interface RecordedRun {
  readonly start: RunStart;
  /** `running` until the delivery is settled or dropped. */
  readonly end: 'running' | 'settled' | 'dropped';
  readonly report: SettlementReport | undefined;
  /** The calls that failed while the delivery was being settled. */
  readonly failedCalls: readonly string[];
  /** Transaction coordinator calls: `begin`, `commit` or `abort`. Failed calls have the suffix ` failed`. */
  readonly transactionCalls: readonly string[];
  /** The run's outgoing messages, by kind and topic. */
  readonly published: readonly RecordedPublish[];
}

export interface RecordedPublish {
  readonly kind: PublishKind;
  readonly topic: string;
  readonly end: 'sending' | 'stored' | 'failed';
}

export interface RecordingTelemetryOptions {
  /**
   * Adds the property `recorded-run` to published messages. Its value is the id and attempt of the publishing run, or
   * `outside` if there is no run. @default false
   */
  readonly marksMessages?: boolean | undefined;
}

export class RecordingTelemetry implements Telemetry {
  readonly runs: RecordedRun[] = [];
  /** Messages published outside handlers. */
  readonly published: RecordedPublish[] = [];
  readonly reports: SettlementReport[] = [];
  /** The size of each batch. */
  readonly batches: number[] = [];
  /** Duplicate, late or unexpected telemetry calls. Empty if the runtime follows the contract. */
  readonly problems: string[] = [];
  readonly #addsRunIdToMessages: boolean;
  #runtime: RuntimeView | undefined;
  /** The number of runtimes currently observed. */
  #activeRuntimeCount = 0;

  constructor({ marksMessages = false }: RecordingTelemetryOptions = {}) {
    this.#addsRunIdToMessages = marksMessages;
  }

  /** The runtime that was observed last. */
  get runtime(): RuntimeView | undefined {
    return this.#runtime;
  }

  /** Runs that were neither settled nor dropped. */
  get open(): readonly RecordedRun[] {
    return this.runs.filter(({ end }) => end === 'running');
  }

  onStart(runtime: RuntimeView): void {
    this.#runtime = runtime;
    this.#activeRuntimeCount++;
  }

  startRun(start: RunStart): RunObserver {
    this.#checkRuntimeActive(`a call of handler ${start.handler}`);
    const run = new RecordingRunObserver(start, this.problems);
    this.runs.push(run.recordedRun);
    return run;
  }

  startBatch({ deliveries }: BatchStart): BatchObserver {
    this.batches.push(deliveries.length);
    let ended = false;
    return {
      runs: deliveries.map((start) => this.startRun(start)),
      within: (run) => run(),
      ended: () => {
        if (ended) this.problems.push('the runtime reported the end of one batch handler call twice');
        ended = true;
      },
    };
  }

  startPublish({ kind, topic, message, run }: PublishStart): PublishObserver {
    this.#checkRuntimeActive(`a publish to ${topic}`);
    const published: { -readonly [K in keyof RecordedPublish]: RecordedPublish[K] } = { kind, topic, end: 'sending' };
    const of = run instanceof RecordingRunObserver ? run.recordedRun : undefined;
    (of?.published ?? this.published).push(published);
    const end = (how: RecordedPublish['end']): void => {
      if (published.end !== 'sending') {
        this.problems.push(`the runtime reported the result of one publish to ${topic} twice`);
      }
      published.end = how;
    };
    const runId = of === undefined ? 'outside' : `${formatMessageId(of.start.id)}#${of.start.attempt}`;
    return {
      properties: this.#addsRunIdToMessages ? { ...message.properties, 'recorded-run': runId } : message.properties,
      done: () => end('stored'),
      failed: () => end('failed'),
    };
  }

  onSettled(report: SettlementReport): void {
    this.reports.push(report);
  }

  onClose(): void {
    this.#activeRuntimeCount--;
  }

  #checkRuntimeActive(what: string): void {
    if (this.#activeRuntimeCount === 0) {
      this.problems.push(`${what} was reported to telemetry while no runtime was running`);
    }
  }
}

class RecordingRunObserver implements RunObserver {
  readonly recordedRun: { -readonly [K in keyof RecordedRun]: RecordedRun[K] } & {
    readonly failedCalls: string[];
    readonly transactionCalls: string[];
    readonly published: RecordedPublish[];
  };
  readonly #contractViolations: string[];

  constructor(start: RunStart, contractViolations: string[]) {
    this.recordedRun = {
      start,
      end: 'running',
      report: undefined,
      failedCalls: [],
      transactionCalls: [],
      published: [],
    };
    this.#contractViolations = contractViolations;
  }

  within<T>(run: () => T): T {
    return run();
  }

  startAcknowledge(): CallObserver {
    let ended = false;
    const end = (): void => {
      if (ended) this.#contractViolations.push('the runtime reported the result of one acknowledgement twice');
      ended = true;
    };
    return { done: end, failed: end };
  }

  startTransaction(call: TransactionCall): CallObserver {
    const ends: string[] = [];
    const end = (how: string): void => {
      ends.push(how);
      if (ends.length > 1) {
        this.#contractViolations.push(`the runtime reported the result of one transaction's "${call}" call twice`);
      }
      this.recordedRun.transactionCalls.push(how);
    };
    return { done: () => end(call), failed: () => end(`${call} failed`) };
  }

  settled(report: SettlementReport): void {
    this.#recordEnd('settled');
    this.recordedRun.report = report;
  }

  settlementFailed(call: string): void {
    if (this.recordedRun.end !== 'running') {
      this.#contractViolations.push(
        `the runtime reported a failed "${call}" call for a delivery that was already ${this.recordedRun.end}`,
      );
    }
    this.recordedRun.failedCalls.push(call);
  }

  dropped(): void {
    this.#recordEnd('dropped');
  }

  #recordEnd(how: 'settled' | 'dropped'): void {
    const { start, end } = this.recordedRun;
    if (end !== 'running') {
      this.#contractViolations.push(
        `the runtime reported the end of attempt ${start.attempt} of message ${formatMessageId(start.id)} twice: first as ${end}, then as ${how}`,
      );
    }
    this.recordedRun.end = how;
  }
}
