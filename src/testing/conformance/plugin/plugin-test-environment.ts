// The environment of a plugin case: an embedded broker in virtual time, a runtime, and a final leak check.
import { sleep } from '../../../core/base/async/waits.js';
import { fixedBackoff } from '../../../core/outcome/backoff.js';
import { textCodec } from '../../../core/message/codec.js';
import type { BatchHandlerFunction } from '../../../core/handler/batch-handler.js';
import { defineHandler, type HandlerFunction } from '../../../core/handler/handler-definition.js';
import { topic } from '../../../core/message/topic.js';
import { EmbeddedBroker } from '../../../pulsar/broker/embedded-broker.js';
import type { Plugin } from '../../../ports/plugin.js';
import type { SettlementReport } from '../../../ports/telemetry.js';
import { Runtime } from '../../../handlers/runtime.js';
import { systemClock } from '../../../system/system-clock.js';
import { memoryMetadataStore } from '../../../stores/memory/memory-metadata-store.js';
import { embedded } from '../../../pulsar/embedded/embedded-transport.js';
import { FakeClock } from '../../faults/fake-clock.js';
import { PluginContractChecker } from './plugin-contract-checker.js';

export interface PluginCheckOptions {
  /**
   * Set if the plugin intentionally replaces outcomes or errors, skips the handler, or suppresses publishes. @default
   * false
   */
  readonly replaces?: boolean | undefined;
  /** Set if the plugin intentionally allows fewer concurrent runs than the handler's `concurrency`. @default false */
  readonly holdsBack?: boolean | undefined;
}

/** The step by which virtual time advances. */
const CLOCK_STEP_MS = 100;
/** Timeouts in virtual time, and in real time for plugins that do I/O. */
const VIRTUAL_TIMEOUT_MS = 120_000;
const WALL_CLOCK_TIMEOUT_MS = 1_000;
/** After this point each step also waits 1 ms of real time. Most plugins need none. */
const CLOCK_STEPS_BEFORE_REAL_SLEEP = 20;

export const inputTopic = topic('inbox', { codec: textCodec });
export const outputTopic = topic('outbox', { codec: textCodec });

export interface TestHandlerOptions {
  readonly handle?: HandlerFunction<string>;
  /** Replaces `handle`. Receives batches of up to three messages. */
  readonly handleBatch?: BatchHandlerFunction<string>;
  readonly concurrency?: number;
}

/** An operation hung. Later cases are skipped because they would hang too. */
export class OperationHungError extends Error {
  override readonly name = 'NeverEnded';
}

export class PluginTestEnvironment {
  readonly clock = new FakeClock();
  readonly options: PluginCheckOptions;
  readonly settlementReports: SettlementReport[] = [];
  /** While set, publishes fail with this error. */
  injectedPublishError: Error | undefined;
  readonly reportProblem: (sentence: string) => void;
  readonly #broker = new EmbeddedBroker({ clock: this.clock, transactions: { store: memoryMetadataStore() } });
  readonly #plugin: Plugin;
  readonly #contractChecker: PluginContractChecker;
  #runtime: Runtime | undefined;

  constructor(plugin: Plugin, options: PluginCheckOptions, problem: (sentence: string) => void) {
    this.#plugin = plugin;
    this.options = options;
    this.reportProblem = problem;
    this.#contractChecker = new PluginContractChecker(plugin, {
      reportProblem: problem,
      mayReplaceResults: options.replaces ?? false,
      getInjectedPublishError: () => this.injectedPublishError,
    });
  }

  hasHook(...hooks: readonly (keyof Plugin)[]): boolean {
    return hooks.some((hook) => this.#plugin[hook] !== undefined);
  }

  /** @param others Additional plugins to install. */
  async startRuntime(handler: TestHandlerOptions = {}, others: readonly Plugin[] = []): Promise<Runtime> {
    const { handle, handleBatch, concurrency = 4 } = handler;
    const redelivery = { backoff: fixedBackoff(CLOCK_STEP_MS), maxDeliveries: 3 };
    const shared = { name: 'handler', source: inputTopic, subscription: 'checked', redelivery, concurrency };
    const never = (): never => {
      throw new Error('this handler gets no message');
    };
    const definition =
      handleBatch === undefined
        ? defineHandler({ ...shared, handle: handle ?? never })
        : defineHandler({ ...shared, batch: { maxMessages: 3 }, handle: handleBatch });
    const starting = Runtime.start({
      transport: embedded({ broker: this.#broker }),
      clock: this.clock,
      handlers: [definition],
      plugins: [...standInsBefore(this.#plugin), this.#contractChecker.wrapperPlugin, ...others],
      logger: { debug: noop, info: noop, warn: noop, error: noop },
      telemetry: { onSettled: (report) => void this.settlementReports.push(report) },
      drainDeadlineMs: 60_000,
      callTimeoutMs: 60_000,
    });
    this.#runtime = await this.advanceUntilSettled(starting, 'runtime startup');
    return this.#runtime;
  }

  async publish(...texts: readonly string[]): Promise<void> {
    const encoder = new TextEncoder();
    for (const text of texts) await this.publishBytes(encoder.encode(text));
  }

  async publishBytes(payload: Uint8Array): Promise<void> {
    await this.#broker.publish(inputTopic.name, { payload, properties: {} });
  }

  /** Resolves after `ms` of virtual time. */
  advanceTime(ms: number): Promise<void> {
    return sleep(this.clock, ms);
  }

  /**
   * Returns the result of `work`.
   * @throws OperationHungError on timeout.
   */
  async advanceUntilSettled<T>(work: Promise<T>, what: string): Promise<T> {
    let settled = false;
    const settle = (): void => void (settled = true);
    work.then(settle, settle);
    await this.advanceUntilTrue(() => settled, what);
    return work;
  }

  /** @throws OperationHungError if `look` does not return true in time. */
  async advanceUntilTrue(look: () => boolean, what: string): Promise<void> {
    const begunMs = systemClock.now();
    await this.clock.advanceBy(0);
    for (let step = 0; !look(); step += 1) {
      if (step * CLOCK_STEP_MS >= VIRTUAL_TIMEOUT_MS && systemClock.now() - begunMs >= WALL_CLOCK_TIMEOUT_MS) {
        const open = this.#contractChecker.runningHookNames;
        throw new OperationHungError(
          `${what} never ended${open.length === 0 ? '' : `; ${open.join(', ')} had not ended`}`,
        );
      }
      if (step >= CLOCK_STEPS_BEFORE_REAL_SLEEP) await sleep(systemClock, 1);
      await this.clock.advanceBy(CLOCK_STEP_MS);
    }
  }

  /** Waits until this many messages are finished. */
  waitForFinishedMessages(count: number): Promise<void> {
    return this.advanceUntilTrue(
      () =>
        this.settlementReports.filter(({ settlement }) => settlement === 'acknowledge' || settlement === 'dead-letter')
          .length >= count,
      'a run',
    );
  }

  waitForRunningHooks(): Promise<void> {
    return this.advanceUntilTrue(() => this.#contractChecker.runningHookNames.length === 0, 'a hook');
  }

  /**
   * Closes the runtime and checks for leaks.
   * @throws OperationHungError if a hook is still running.
   */
  async closeAndCheckLeaks(): Promise<void> {
    const runtime = this.#runtime;
    if (runtime?.state === 'running') await this.advanceUntilSettled(runtime.close(), 'closing');
    await this.clock.advanceBy(0);
    const timers = this.clock.pendingTimers.length;
    if (timers > 0) this.reportProblem(`after onClose, timers are left on the runtime's clock: ${timers}`);
    const open = this.#contractChecker.runningHookNames;
    if (open.length > 0) throw new OperationHungError(`${open.join(', ')} had not ended when the runtime had closed`);
  }
}

/** Plugins without hooks, in place of those that `plugin` must come after. */
export function standInsBefore({ after }: Plugin): Plugin[] {
  return Array.isArray(after) ? [...new Set<string>(after)].map((name) => ({ name })) : [];
}

function noop(): void {
  // The check reports problems itself.
}
