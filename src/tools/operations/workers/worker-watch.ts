// The workers and handlers that one operation has found, and its requests about them.
import { retryTopicName } from '../../../core/message/topic-name.js';
import type { BrowsingTransport } from '../../../ports/backlog-browsing.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import { handlerIdentityOf } from '../../../handlers/status/handler-identity.js';
import type { CommandAction } from '../../../handlers/status/report-types.js';
import { TopicDirectory } from '../dead-letters/topic-directory.js';
import { retryTopicsOf, type RetryTopicLookup } from '../messages/retry-topics.js';
import { findPlan } from './status-assessment.js';
import { buildStatusSummary, type HandlerRow, type StatusSummary } from './status-summary.js';
import { sendCommand, type CommandOptions, type CommandResult } from './worker-commands.js';
import type { WorkerStatusWatcher } from './worker-status-watcher.js';

export class WorkerWatch {
  readonly watch: WorkerStatusWatcher;
  readonly summary: StatusSummary;
  /** The handlers of the config. */
  readonly plans: readonly HandlerPlan[];
  readonly #namespace: string;
  readonly #lookup: RetryTopicLookup;

  /** @param watch must have caught up. */
  constructor(watch: WorkerStatusWatcher, plans: readonly HandlerPlan[], namespace: string) {
    const transport = watch.channel.transport as BrowsingTransport;
    this.watch = watch;
    this.plans = plans;
    this.summary = buildStatusSummary(watch, plans.map(handlerIdentityOf));
    this.#namespace = namespace;
    this.#lookup = { transport, directory: new TopicDirectory(transport), signal: new AbortController().signal };
  }

  /** Leaves out the other applications of the namespace, unless the config has no handlers. */
  get ownHandlers(): readonly HandlerRow[] {
    return this.summary.handlers.filter((row) => this.plans.length === 0 || findPlan(this.plans, row) !== undefined);
  }

  send(row: HandlerRow, action: CommandAction, options: Omit<CommandOptions, 'spec'>): Promise<CommandResult> {
    const { handler, subscription, sources } = row;
    const spec = findPlan(this.plans, row)?.spec;
    return sendCommand(this.watch, { handler, subscription, sources, ...action }, { ...options, spec });
  }

  /** Without a config, only retry topics with the default name are found. */
  async countRetryLetters(row: HandlerRow): Promise<number> {
    const plan = findPlan(this.plans, row);
    const { sources = [], subscription } = row;
    const topics =
      plan === undefined
        ? sources.map((source) => retryTopicName(source, subscription))
        : await retryTopicsOf(plan, this.#namespace, this.#lookup).catch(() => plan.retry?.spec.topics);
    let count = 0;
    for (const topic of topics ?? []) {
      count += (await this.#lookup.transport.backlogOf?.(topic, subscription).catch(zeroIfNotAllowed)) ?? 0;
    }
    return count;
  }
}

/** `provision` grants no access to the retry topic of a handler that has none. */
function zeroIfNotAllowed(error: unknown): number {
  if ((error as { code?: unknown }).code === 'NOT_ALLOWED') return 0;
  throw error;
}
