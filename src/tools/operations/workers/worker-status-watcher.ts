// Follows the status reports of all workers and the pauses on the control topic.
import { evictOldest } from '../../../core/base/bounded.js';
import { minutes } from '../../../core/base/options.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import type { Clock } from '../../../ports/clock.js';
import type { Transport } from '../../../ports/transport.js';
import { PauseState } from '../../../handlers/status/pause-state.js';
import type { WorkerReport } from '../../../handlers/status/report-types.js';
import {
  CONTROL_PREFETCH,
  CONTROL_TOPIC,
  MAX_MESSAGE_BYTES,
  REPORT_INTERVAL_MS,
  STATUS_TOPIC,
  decodeCommand,
  decodeReport,
} from '../../../handlers/status/status-messages.js';
import { TopicFollower } from '../../../handlers/status/topic-follower.js';

const WORKER_MISSING_AFTER_MS = 4 * REPORT_INTERVAL_MS;
/** How long a silent worker stays listed, and thus how much history a new watch reads. */
const FORGET_WORKER_AFTER_MS = minutes(5);
const MAX_WORKERS = 2_000;

export interface StatusChannel {
  readonly transport: Transport;
  readonly clock: Clock;
  readonly fullName: (name: string) => string;
}

export interface KnownWorker {
  readonly report: WorkerReport;
  readonly reportedMs: number;
  readonly isMissing: boolean;
}

/** Most reports are replaced before anyone looks at them, so they are decoded on demand. */
interface LatestReport {
  readonly reportedMs: number;
  payload: Uint8Array | null;
  report?: WorkerReport | undefined;
}

export class WorkerStatusWatcher {
  readonly channel: StatusChannel;
  readonly pauses: PauseState = new PauseState();
  /** The number of commands that this watch has read. */
  readCommandCount = 0;
  /** Resolves when both topics have been read to their end, or one has failed. */
  readonly whenCaughtUpOrFailed: Promise<unknown>;
  readonly #followers: readonly TopicFollower[];
  readonly #latestReportByWorker: Map<string, LatestReport> = new Map();
  #nextMessageDeferred: PromiseWithResolvers<void> | undefined;

  constructor(channel: StatusChannel) {
    const { transport, clock, fullName } = channel;
    const follow = (
      name: string,
      start: () => 'earliest' | Date,
      record: WorkerWatchListener,
      prefetch?: number,
    ): TopicFollower =>
      new TopicFollower({
        transport,
        clock,
        topic: fullName(name),
        prefetch,
        getStartPosition: start,
        onMessage: (message, isLive) => {
          record(message, isLive);
          this.#nextMessageDeferred?.resolve();
          this.#nextMessageDeferred = undefined;
        },
      });
    const historyStart = (): Date => new Date(Math.max(0, clock.now() - FORGET_WORKER_AFTER_MS));
    const controlStart = (): 'earliest' => {
      this.pauses.beginReplay();
      return 'earliest';
    };
    this.channel = channel;
    this.#followers = [
      follow(STATUS_TOPIC, historyStart, this.#recordReport.bind(this)),
      follow(CONTROL_TOPIC, controlStart, this.#recordCommand.bind(this), CONTROL_PREFETCH),
    ];
    this.whenCaughtUpOrFailed = Promise.all(this.#followers.map(({ firstCatchUpOrFailure }) => firstCatchUpOrFailure));
  }

  get isCaughtUp(): boolean {
    return this.#followers.every(({ isCaughtUp }) => isCaughtUp);
  }

  get error(): Error | undefined {
    return this.#followers.find(({ error }) => error !== undefined)?.error;
  }

  /** Resolves after the next report or command. */
  waitForNextMessage(): Promise<void> {
    return (this.#nextMessageDeferred ??= Promise.withResolvers()).promise;
  }

  /** Sorted by id. Leaves out the workers that have shut down gracefully. */
  workers(): KnownWorker[] {
    const nowMs = this.channel.clock.now();
    const workers: KnownWorker[] = [];
    for (const [id, latest] of this.#latestReportByWorker) {
      const { reportedMs } = latest;
      const report = (latest.report ??= decodeReport(latest.payload));
      latest.payload = null;
      if (report?.id !== id || report.state === 'stopped' || nowMs - reportedMs > FORGET_WORKER_AFTER_MS) {
        this.#latestReportByWorker.delete(id);
      } else workers.push({ report, reportedMs, isMissing: nowMs - reportedMs > WORKER_MISSING_AFTER_MS });
    }
    return workers.sort((a, b) => (a.report.id < b.report.id ? -1 : 1));
  }

  async close(): Promise<void> {
    await Promise.all(this.#followers.map((follower) => follower.close()));
  }

  #recordReport({ key, payload, publishTimeMs }: ReceivedMessage, isLive: boolean): void {
    if (typeof key !== 'string' || (payload?.length ?? 0) > MAX_MESSAGE_BYTES) return;
    // The time of arrival does not depend on the worker's clock.
    const reportedMs = Math.min(this.channel.clock.now(), isLive ? Infinity : publishTimeMs);
    this.#latestReportByWorker.delete(key);
    this.#latestReportByWorker.set(key, { reportedMs, payload });
    evictOldest(this.#latestReportByWorker, MAX_WORKERS);
  }

  #recordCommand({ payload }: ReceivedMessage): void {
    const command = decodeCommand(payload);
    this.readCommandCount += 1;
    if (command !== undefined) this.pauses.apply(command);
  }
}

type WorkerWatchListener = (message: ReceivedMessage, isLive: boolean) => void;
