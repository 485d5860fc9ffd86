// Remembers each handler's former retry topics. Finding them lists the namespace and opens readers, which is too much for every poll.
import { minutes, seconds } from '../../../core/base/options.js';
import { endsWithin } from '../../../core/base/async/waits.js';
import type { BrowsingTransport } from '../../../ports/backlog-browsing.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import type { StartPlan } from '../../../handlers/plan/start-checks.js';
import { TopicDirectory } from '../dead-letters/topic-directory.js';
import { retryTopicsOf } from '../messages/retry-topics.js';

const REFRESH_INTERVAL_MS = minutes(1);
/** The broker logs each refusal, and a role with the grants of `provision` gets some for every handler. */
const REFRESH_INTERVAL_AFTER_DENIAL_MS = minutes(30);
/** A slow lookup must not hold up the other figures. A later poll uses its result. */
const MAX_WAIT_MS = seconds(1);

export class FormerRetryTopicCache {
  readonly #signal: AbortSignal;
  readonly #topicsByHandler: Map<string, readonly string[]> = new Map();
  #nextRefreshMs = -Infinity;

  constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  /** The existing topics, by handler name. Never rejects. */
  async read(start: StartPlan): Promise<ReadonlyMap<string, readonly string[]>> {
    const { clock } = start.options;
    if (clock.elapsedMs() >= this.#nextRefreshMs) await endsWithin(clock, this.#refresh(start), MAX_WAIT_MS);
    return this.#topicsByHandler;
  }

  async #refresh({ plans, options }: StartPlan): Promise<void> {
    const transport = options.transport as BrowsingTransport;
    const directory = new TopicDirectory(transport);
    let intervalMs = REFRESH_INTERVAL_MS;
    const onDeniedRetryTopic = (): void => {
      intervalMs = REFRESH_INTERVAL_AFTER_DENIAL_MS;
    };
    const lookup = { transport, directory, signal: this.#signal, onDeniedRetryTopic };
    const lookUp = async (plan: HandlerPlan): Promise<void> => {
      const former: string[] = [];
      for (const topic of await retryTopicsOf(plan, options.namespace, lookup)) {
        if (plan.retry?.spec.topics.includes(topic) !== true && (await directory.has(topic))) former.push(topic);
      }
      this.#topicsByHandler.set(plan.name, former);
    };
    this.#nextRefreshMs = Infinity;
    await Promise.allSettled(plans.map(lookUp));
    this.#nextRefreshMs = options.clock.elapsedMs() + intervalMs;
  }
}
