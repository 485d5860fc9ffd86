// The API behind `pulsework status`, `pause`, `resume`, `release` and `skip`.
import { ConfigurationError, PulseworkError } from '../../../core/base/errors.js';
import { assertValidOptions, option, type OptionTable } from '../../../core/base/option-table.js';
import { DEFAULT_NAMESPACE } from '../../../core/message/topic-name.js';
import type { Transport } from '../../../ports/transport.js';
import { readerTransportOf } from '../../../handlers/base/reader-transport.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import type { CommandAction } from '../../../handlers/status/report-types.js';
import { systemClock } from '../../../system/system-clock.js';
import { planApplication } from '../application-plan.js';
import { resolveFullTopicName, type PulseworkConfig } from '../config.js';
import { readOnce } from '../monitor/cached-read.js';
import { takeRemoteReadings } from '../monitor/remote-readings.js';
import { findHandler, selectBlockedKey, selectBlockedMessage } from './command-target.js';
import { buildHandlerOverview } from './handler-overview.js';
import { describeMissingCheck } from './silent-consumers.js';
import { findPlan } from './status-assessment.js';
import type { HandlerRow } from './status-summary.js';
import type { HandlerCommandOptions, HandlerCommandResult, HandlerOverview } from './types.js';
import { waitUntilCaughtUp, workersRunningHandler } from './worker-commands.js';
import { WorkerStatusWatcher, type StatusChannel } from './worker-status-watcher.js';
import { WorkerWatch } from './worker-watch.js';

const COMMAND_OPTIONS = {
  subscription: option.nonEmptyString(),
  timeoutMs: option.durationMs(),
} satisfies OptionTable<HandlerCommandOptions>;

const PAUSE_OPTIONS = {
  ...COMMAND_OPTIONS,
  reason: option.satisfying('a string', (value) => typeof value === 'string'),
};

/**
 * Reads and controls the handlers of a config on all workers, which need `status: true`. It includes the handlers of
 * workflow events and triggers, and ignores `only`. If the config has no handlers, it covers the whole namespace.
 *
 * Each call reads the last five minutes of status reports, and rejects if it cannot. A command for an unknown handler
 * rejects with CONFIGURATION_INVALID.
 * @example
 * const handlers = new Handlers({ ...config, transport });
 * await handlers.pause('Billing.charge', { reason: 'gateway incident' });
 */
export class Handlers {
  readonly #plans: readonly HandlerPlan[];
  readonly #namespace: string;
  readonly #channel: StatusChannel;

  /**
   * Does not connect. The caller closes the transport, which is `wire()`, `embedded()` or `pulsar()` with `readers`.
   * @throws PulseworkError CONFIGURATION_INVALID
   */
  constructor({ transport, ...config }: PulseworkConfig & { readonly transport: Transport }) {
    this.#plans = planApplication(config).plans;
    if (this.#plans.length > 0 && !config.status) {
      throw new PulseworkError(
        'CONFIGURATION_INVALID',
        'the workers do not report their status; add "status: true" to the config and deploy',
      );
    }
    const readerTransport = (transport as Transport | undefined) && readerTransportOf(transport);
    if (readerTransport?.reader === undefined) {
      throw new ConfigurationError([
        '"transport" must be able to read status reports; use wire() from pulsework/wire, or pulsar() with "readers"',
      ]);
    }
    this.#namespace = config.namespace ?? DEFAULT_NAMESPACE;
    this.#channel = {
      transport: readerTransport,
      clock: transport.clock ?? systemClock,
      fullName: (name) => resolveFullTopicName(config, name),
    };
  }

  /** The state and the counts of each handler, sorted by name. */
  async status(): Promise<HandlerOverview[]> {
    const { transport, clock } = this.#channel;
    const known = await this.watchWorkers();
    await known.watch.close();
    const reading = takeRemoteReadings({ namespace: this.#namespace }, this.#plans, transport);
    const rows = known.ownHandlers.toSorted((a, b) => a.handler.localeCompare(b.handler));
    return Promise.all(
      rows.map(async (row) => {
        const workers = workersRunningHandler(known.watch, row);
        const [readings, retryLetters] = await Promise.all([reading, readOnce(clock, known.countRetryLetters(row))]);
        return buildHandlerOverview({ ...readings, row, plan: findPlan(this.#plans, row), workers, retryLetters });
      }),
    );
  }

  /** Pauses a handler on all workers, including those that start later. Running messages finish. */
  async pause(
    handler: string,
    options: HandlerCommandOptions & { readonly reason?: string | undefined } = {},
  ): Promise<HandlerCommandResult> {
    assertValidOptions('pause', PAUSE_OPTIONS, options);
    return this.#send(handler, options, () => ({ action: 'pause', reason: options.reason }));
  }

  /** Ends a pause on all workers. */
  async resume(handler: string, options: HandlerCommandOptions = {}): Promise<HandlerCommandResult> {
    assertValidOptions('resume', COMMAND_OPTIONS, options);
    return this.#send(handler, options, () => ({ action: 'resume' }));
  }

  /**
   * Retries the message that blocks a key, with its attempts reset.
   * @param key a key, a message id from `status`, or all blocked keys.
   */
  async release(
    handler: string,
    key: string | { readonly all: true },
    options: HandlerCommandOptions = {},
  ): Promise<HandlerCommandResult> {
    assertValidOptions('release', COMMAND_OPTIONS, options);
    const isAll = (key as { readonly all?: unknown } | undefined)?.all === true;
    return this.#send(handler, options, (row) => ({
      action: 'release',
      keys: isAll ? { all: true } : selectBlockedKey(row, key),
    }));
  }

  /**
   * Applies the handler's `deadLetter` option to the message that blocks a key, so that the key continues.
   * @param messageId from `status`. A key is rejected, because a repeated call would skip its next message.
   */
  async skip(handler: string, messageId: string, options: HandlerCommandOptions = {}): Promise<HandlerCommandResult> {
    assertValidOptions('skip', COMMAND_OPTIONS, options);
    return this.#send(handler, options, (row) => ({ action: 'skip', keys: selectBlockedMessage(row, messageId) }));
  }

  /** The commands print more than the public results have. The caller closes the result's `watch`. @internal */
  async watchWorkers(): Promise<WorkerWatch> {
    const watch = new WorkerStatusWatcher(this.#channel);
    try {
      await waitUntilCaughtUp(watch);
      return new WorkerWatch(watch, this.#plans, this.#namespace);
    } catch (error) {
      await watch.close();
      throw error;
    }
  }

  async #send(
    handler: string,
    { subscription, timeoutMs }: HandlerCommandOptions,
    actionFor: (row: HandlerRow) => CommandAction,
  ): Promise<HandlerCommandResult> {
    const known = await this.watchWorkers();
    try {
      const row = findHandler(known.ownHandlers, this.#plans, handler, subscription);
      const { consumerCheck, ...result } = await known.send(row, actionFor(row), { timeoutMs });
      return { ...result, warning: describeMissingCheck(consumerCheck) };
    } finally {
      await known.watch.close();
    }
  }
}
