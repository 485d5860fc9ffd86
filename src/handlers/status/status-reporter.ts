// Publishes the status of one worker, and has its operator commands carried out. A failure only causes a warning.
import { toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import { VERSION } from '../../core/base/version.js';
import { endsWithin } from '../../core/base/async/waits.js';
import type { EncodedMessage } from '../../core/message/message.js';
import { withoutPartition } from '../../core/message/topic-name.js';
import { truncateErrorText } from '../../core/outcome/failure-report.js';
import { affectedWorkflowsOf } from '../../ports/affected-workflows.js';
import type { OutboxHealth, StallHealth, TableHealth } from '../../ports/runtime-view.js';
import type { Publisher, Stall } from '../../ports/transport.js';
import { readerTransportOf } from '../base/reader-transport.js';
import type { StartPlan } from '../plan/start-checks.js';
import { CommandListener } from './command-listener.js';
import type { ReportRowLimits } from './handler-activity.js';
import type { ObservedRunner } from './observed-runner.js';
import type { WorkerReport } from './report-types.js';
import { CONTROL_TOPIC, MAX_MESSAGE_BYTES, STATUS_TOPIC, encodeReport } from './status-messages.js';
import { withProvisioningHint } from './topic-follower.js';
import type { WorkerActivity } from './worker-activity.js';

const REPORT_ROW_LIMITS: ReportRowLimits = { maxFailures: 3, maxRetries: 3, maxBlockedKeys: 10 };
const ZERO_ROW_LIMITS: ReportRowLimits = { maxFailures: 0, maxRetries: 0, maxBlockedKeys: 0 };
const MAX_REPORTED_STALLS = 20;
const FINAL_REPORT_TIMEOUT_MS = seconds(1);

export interface WorkerStatusSources {
  readonly runners: () => readonly ObservedRunner[];
  readonly activity: WorkerActivity;
  readonly stalls: () => readonly StallHealth[];
  readonly outboxHealth: () => OutboxHealth | undefined;
  readonly tableHealth: () => readonly TableHealth[];
}

export class StatusReporter {
  readonly commandListener: CommandListener;
  readonly #options: StartPlan['options'];
  readonly #statusTopic: string;
  readonly #controlTopic: string;
  readonly #worker: WorkerStatusSources;
  readonly #workerId: string;
  readonly #startedMs: number;
  /** Undefined until the worker runs. */
  #state: WorkerReport['state'] | undefined;
  #publisher: Publisher | undefined;
  #publishLoopPromise: Promise<void> | undefined;
  #isReportOutdated = false;
  #isPublishFailing = false;

  /** Begins to read the pause state. */
  constructor(plan: StartPlan, worker: WorkerStatusSources) {
    const { environment, clock } = plan.options;
    const suffix = Math.floor(environment.randomForIds() * 0x7fffffff).toString(36);
    this.#options = plan.options;
    this.#statusTopic = plan.fullName(STATUS_TOPIC);
    this.#controlTopic = plan.fullName(CONTROL_TOPIC);
    this.#worker = worker;
    this.#workerId = `${environment.host}:${environment.processId}-${suffix}`;
    this.#startedMs = clock.now();
    this.commandListener = new CommandListener(plan, worker.runners, () => this.publishReport());
    worker.activity.onSample = () => this.publishReport();
  }

  setWorkerState(state: 'running' | 'draining'): void {
    this.#state = state;
    this.publishReport();
  }

  /**
   * Takes over the stalls of the two topics. They stop no message, so they must not fail the health check.
   * @returns the function that ends the stall, or undefined for another topic.
   */
  interceptStatusTopicStall({ topic = '', error }: Stall): (() => void) | undefined {
    if (withoutPartition(topic) === this.#controlTopic) return this.commandListener.trackControlTopicStall(error);
    // A report that cannot be published times out with a warning.
    return withoutPartition(topic) === this.#statusTopic ? () => undefined : undefined;
  }

  /** At most one report is in flight, so reports do not pile up during an outage. */
  publishReport(): void {
    if (this.#state === undefined) return;
    this.#isReportOutdated = true;
    this.#publishLoopPromise ??= this.#publishWhileOutdated();
  }

  buildReport(limits: ReportRowLimits): WorkerReport {
    const { environment, status, redactRules } = this.#options;
    const { activity, stalls, outboxHealth } = this.#worker;
    const outbox = outboxHealth();
    const tables = this.#worker.tableHealth();
    // One outage stalls many topics with the same reason.
    const distinctStalls = new Map(stalls().map((stall) => [`${stall.kind} ${stall.reason}`, stall]));
    return {
      id: this.#workerId,
      host: environment.host,
      processId: environment.processId,
      version: typeof status === 'object' ? status.version : undefined,
      pulseworkVersion: VERSION,
      startedMs: this.#startedMs,
      state: this.#state ?? 'running',
      controlError: this.commandListener.readErrorMessage,
      handlers: [...activity.activityByHandler.values()].map((handler) => handler.buildReport(limits)),
      stalls: [...distinctStalls.values()].slice(0, MAX_REPORTED_STALLS).map((stall) => ({
        ...stall,
        reason: truncateErrorText(redactRules.sharedReasonOf(stall)),
        workflows: affectedWorkflowsOf(stall),
      })),
      outbox: outbox && {
        role: outbox.role,
        waiting: outbox.waiting,
        oldestMs: outbox.oldestMs,
        refused: outbox.refused,
        reason: outbox.reason && truncateErrorText(outbox.reason),
      },
      ...(tables.length > 0 && { tables }),
      confirmations: this.commandListener.confirmations,
    };
  }

  /** Sends a last report, so that the worker is not shown as missing. The transport closes the producer. */
  async close(): Promise<void> {
    if (this.#state !== undefined) this.#state = 'stopped';
    this.publishReport();
    await endsWithin(
      this.#options.clock,
      Promise.all([this.#publishLoopPromise, this.commandListener.close()]),
      FINAL_REPORT_TIMEOUT_MS,
    );
  }

  async #publishWhileOutdated(): Promise<void> {
    const { transport, logger } = this.#options;
    const topic = this.#statusTopic;
    try {
      // A burst of commands causes one report.
      await Promise.resolve();
      this.#publisher ??= await readerTransportOf(transport).publisher(topic);
      while (this.#isReportOutdated) {
        this.#isReportOutdated = false;
        await this.#publisher.publish(this.#encodeReportWithinLimit(), this.#publisher.nextSequenceId());
      }
      if (this.#isPublishFailing) logger.info('status reports are published again', { topic });
      this.#isPublishFailing = false;
    } catch (thrown) {
      const error = withProvisioningHint(toError(thrown)).message;
      if (!this.#isPublishFailing && this.#state !== 'stopped') {
        logger.warn('cannot publish the status report; messages are still handled', { topic, error });
      }
      this.#isPublishFailing = true;
      void this.#publisher?.close().catch(() => undefined);
      this.#publisher = undefined;
    }
    this.#publishLoopPromise = undefined;
  }

  #encodeReportWithinLimit(): EncodedMessage {
    const message = encodeReport(this.buildReport(REPORT_ROW_LIMITS));
    return message.payload.length <= MAX_MESSAGE_BYTES ? message : encodeReport(this.buildReport(ZERO_ROW_LIMITS));
  }
}
