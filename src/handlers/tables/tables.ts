// The tables of a runtime, and the gate that holds a handler's messages while one of its tables is out of date
// or lacks the message itself.
import { TransportError, isClosedError } from '../../core/base/errors.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import { withoutPartition } from '../../core/message/topic-name.js';
import type { TableHealth } from '../../ports/runtime-view.js';
import type { Subscription } from '../../ports/transport.js';
import { startFailedError } from '../base/lifecycle.js';
import type { HandlerPlan } from '../plan/handler-plan.js';
import { checkTableSchema } from '../plan/schema-checks.js';
import type { TablePlan } from '../plan/table-plans.js';
import { TableReplica, type TableServices } from './table-replica.js';

const KEYS_AT_RISK_WARNING =
  'table cannot create its compaction subscription; unless "pulsework provision" has run, the broker can delete its keys';

type MessageSource = Pick<Subscription, 'receive'>;

export class Tables {
  readonly #replicas: readonly TableReplica[];
  readonly #services: TableServices;

  constructor(plans: readonly TablePlan[], services: TableServices) {
    this.#replicas = plans.map((plan) => new TableReplica(plan, services));
    this.#services = services;
  }

  /**
   * Resolves once all tables have caught up. They load before the plugins start, unless a plugin restores payloads.
   * @throws PulseworkError START_FAILED
   */
  async loadIfDue(stage: 'before-plugins' | 'after-plugins'): Promise<void> {
    if (stage !== (this.#services.restorePayload === undefined ? 'before-plugins' : 'after-plugins')) return;
    const loads = this.#replicas.map(async (replica) => {
      try {
        await checkTableSchema(replica.plan, this.#services.options);
        await this.#keepKeys(replica.topic);
        await replica.start();
      } catch (error) {
        throw startFailedError(`table ${replica.topic} cannot be loaded`, error);
      }
    });
    await Promise.all(loads);
  }

  health(): readonly TableHealth[] {
    return this.#replicas.map((replica) => replica.health());
  }

  /** Returns `source` itself unless the handler has tables. A message that waits here uses no attempt. */
  gate(source: MessageSource, handler: HandlerPlan): MessageSource {
    const needed = this.#neededBy(handler);
    if (needed.length === 0) return source;
    let waiting: ReceivedMessage | undefined;
    /** The tables that have had their time to apply the waiting message. */
    const awaited = new Set<TableReplica>();
    return {
      async receive(signal) {
        const message = (waiting ??= await source.receive(signal));
        while (message !== undefined && !signal.aborted) {
          const stale = needed.find(({ isCurrent }) => !isCurrent);
          if (stale !== undefined) {
            await untilAborted(stale.nextCatchUp, signal);
            continue;
          }
          const behind = needed.find((replica) => lacks(replica, message) && !awaited.has(replica));
          if (behind !== undefined) {
            if (await behind.waitUntilApplied(message.id, signal)) awaited.add(behind);
            continue;
          }
          if (awaited.size > 0) awaited.clear();
          waiting = undefined;
          return message;
        }
        return undefined;
      },
    };
  }

  async close(): Promise<void> {
    await Promise.all(this.#replicas.map((replica) => replica.close()));
  }

  /** Not fatal, because an administrator may have created the subscription that this role cannot use. */
  async #keepKeys(topic: string): Promise<void> {
    const { calls, options } = this.#services;
    const { transport, logger } = options;
    if (transport.createCompactionSubscription === undefined) return;
    try {
      await calls.run(`opening table ${topic}`, async () => transport.createCompactionSubscription?.(topic));
    } catch (error) {
      if (!(error instanceof TransportError) || error.retriable || isClosedError(error)) throw error;
      logger.warn(KEYS_AT_RISK_WARNING, { topic, error });
    }
  }

  #neededBy({ tables }: HandlerPlan): readonly TableReplica[] {
    return this.#replicas.filter(({ plan }) => tables.some(({ table }) => table === plan.table));
  }
}

function lacks(replica: TableReplica, { id }: ReceivedMessage): boolean {
  if (!id.topic.startsWith(replica.topic)) return false;
  return (id.topic === replica.topic || withoutPartition(id.topic) === replica.topic) && !replica.hasApplied(id);
}

function untilAborted(work: Promise<void>, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      signal.removeEventListener('abort', end);
      resolve();
    };
    signal.addEventListener('abort', end);
    work.then(end, end);
  });
}
