// Publishes the status of one worker, and has its operator commands carried out. A failure only causes a warning.
import { toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import { VERSION } from '../../core/base/version.js';
import { endsWithin } from '../../core/base/waits.js';
import type { EncodedMessage } from '../../core/message/message.js';
import { withoutPartition } from '../../core/message/topic-name.js';
import type { OutboxHealth, StallHealth } from '../../ports/runtime-view.js';
import type { Publisher, Stall } from '../../ports/transport.js';
import type { StartPlan } from '../plan/start-checks.js';
import { CommandListener } from './command-listener.js';
import type { RowLimits } from './handler-activity.js';
import type { ObservedRunner } from './observed-runner.js';
import type { WorkerReport } from './report-types.js';
import { redactedText } from './shown-text.js';
import { CONTROL_TOPIC, MAX_MESSAGE_BYTES, STATUS_TOPIC, encodeReport } from './status-messages.js';
import { withRemedy } from './topic-follower.js';
import type { WorkerActivity } from './worker-activity.js';

const REPORT_ROW_LIMITS: RowLimits = { failures: 3, retries: 3, blockedKeys: 10 };
const ZERO_ROW_LIMITS: RowLimits = { failures: 0, retries: 0, blockedKeys: 0 };
const MAX_STALLS = 20;
const LAST_REPORT_WAIT_MS = seconds(1);

export interface ReportedWorker {
  readonly runners: () => readonly ObservedRunner[];
  readonly activity: WorkerActivity;
  readonly stalls: () => readonly StallHealth[];
  readonly outboxHealth: () => OutboxHealth | undefined;
}

export class StatusReporter {
  readonly commands: CommandListener;
  readonly #options: StartPlan['options'];
  readonly #topic: string;
  readonly #controlTopic: string;
  readonly #worker: ReportedWorker;
  readonly #id: string;
  readonly #startedMs: number;
  /** Undefined until the worker runs. */
  #state: WorkerReport['state'] | undefined;
  #publisher: Publisher | undefined;
  #publishing: Promise<void> | undefined;
  #isOutdated = false;
  #isFailing = false;

  /** Begins to read the pause state. */
  constructor(plan: StartPlan, worker: ReportedWorker) {
    const { environment, clock } = plan.options;
    const suffix = Math.floor(environment.idRandom() * 0x7fffffff).toString(36);
    this.#options = plan.options;
    this.#topic = plan.fullName(STATUS_TOPIC);
    this.#controlTopic = plan.fullName(CONTROL_TOPIC);
    this.#worker = worker;
    this.#id = `${environment.host}:${environment.processId}-${suffix}`;
    this.#startedMs = clock.now();
    this.commands = new CommandListener(plan, worker.runners, () => this.publish());
    worker.activity.onSample = () => this.publish();
  }

  enter(state: 'running' | 'draining'): void {
    this.#state = state;
    this.publish();
  }

  /**
   * Takes over the stalls of the two topics. They stop no message, so they must not fail the health check.
   * @returns the function that ends the stall, or undefined for another topic.
   */
  stalled({ topic = '', error }: Stall): (() => void) | undefined {
    if (withoutPartition(topic) === this.#controlTopic) return this.commands.stalled(error);
    // A report that cannot be published times out with a warning.
    return withoutPartition(topic) === this.#topic ? () => undefined : undefined;
  }

  /** At most one report is in flight, so reports do not pile up during an outage. */
  publish(): void {
    if (this.#state === undefined) return;
    this.#isOutdated = true;
    this.#publishing ??= this.#publishWhileOutdated();
  }

  report(limits: RowLimits): WorkerReport {
    const { environment, status } = this.#options;
    const { activity, stalls, outboxHealth, runners } = this.#worker;
    const plans = runners().map(({ plan }) => plan);
    const outbox = outboxHealth();
    // One outage stalls many topics with the same reason.
    const distinctStalls = new Map(stalls().map((stall) => [`${stall.kind} ${stall.reason}`, stall]));
    return {
      id: this.#id,
      host: environment.host,
      processId: environment.processId,
      version: typeof status === 'object' ? status.version : undefined,
      pulseworkVersion: VERSION,
      startedMs: this.#startedMs,
      state: this.#state ?? 'running',
      controlError: this.commands.error,
      handlers: [...activity.handlers.values()].map((handler) => handler.report(limits)),
      stalls: [...distinctStalls.values()]
        .slice(0, MAX_STALLS)
        .map((stall) => ({ ...stall, reason: redactedText(stall.reason, plans) })),
      outbox: outbox && { refused: outbox.refused, reason: outbox.reason && redactedText(outbox.reason, plans) },
      confirmations: this.commands.confirmations,
    };
  }

  /** Sends a last report, so that the worker is not shown as missing. The transport closes the producer. */
  async close(): Promise<void> {
    if (this.#state !== undefined) this.#state = 'stopped';
    this.publish();
    await endsWithin(this.#options.clock, Promise.all([this.#publishing, this.commands.close()]), LAST_REPORT_WAIT_MS);
  }

  async #publishWhileOutdated(): Promise<void> {
    const { transport, logger } = this.#options;
    const topic = this.#topic;
    try {
      // A burst of commands causes one report.
      await Promise.resolve();
      this.#publisher ??= await transport.publisher(topic);
      while (this.#isOutdated) {
        this.#isOutdated = false;
        await this.#publisher.publish(this.#encodedReport(), this.#publisher.nextSequenceId());
      }
      if (this.#isFailing) logger.info('status reports are published again', { topic });
      this.#isFailing = false;
    } catch (thrown) {
      const error = withRemedy(toError(thrown)).message;
      if (!this.#isFailing && this.#state !== 'stopped')
        logger.warn('cannot publish the status report; messages are still handled', { topic, error });
      this.#isFailing = true;
      void this.#publisher?.close().catch(() => undefined);
      this.#publisher = undefined;
    }
    this.#publishing = undefined;
  }

  #encodedReport(): EncodedMessage {
    const message = encodeReport(this.report(REPORT_ROW_LIMITS));
    return message.payload.length <= MAX_MESSAGE_BYTES ? message : encodeReport(this.report(ZERO_ROW_LIMITS));
  }
}
