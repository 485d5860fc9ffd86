// The environment of a plugin case: an embedded broker in virtual time, a runtime, and a final leak check.
import { sleep } from '../../../core/base/waits.js';
import { fixedBackoff } from '../../../core/outcome/backoff.js';
import { textCodec } from '../../../core/message/codec.js';
import type { BatchHandlerFunction } from '../../../core/handler/batch-handler.js';
import { defineHandler, type HandlerFunction } from '../../../core/handler/handler-definition.js';
import { topic } from '../../../core/message/topic.js';
import { EmbeddedBroker } from '../../../broker/embedded-broker.js';
import type { Plugin } from '../../../ports/plugin.js';
import type { SettlementReport } from '../../../ports/telemetry.js';
import { Runtime } from '../../../runtime/runtime.js';
import { systemClock } from '../../../system/system-clock.js';
import { memoryMetadataStore } from '../../../stores/memory/memory-metadata-store.js';
import { embedded } from '../../../transports/embedded/embedded-transport.js';
import { FakeClock } from '../../faults/fake-clock.js';
import { WatchedPlugin } from './watched-plugin.js';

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
const STEP_MS = 100;
/** Timeouts in virtual time, and in real time for plugins that do I/O. */
const TIMEOUT_MS = 120_000;
const REAL_TIMEOUT_MS = 1_000;
/** After this point each step also waits 1 ms of real time. Most plugins need none. */
const STEPS_WITHOUT_REAL_TIME = 20;

export const inbox = topic('inbox', { codec: textCodec });
export const outbox = topic('outbox', { codec: textCodec });

export interface HandlerUnderPlugin {
  readonly handle?: HandlerFunction<string>;
  /** Replaces `handle`. Receives batches of up to three messages. */
  readonly handleBatch?: BatchHandlerFunction<string>;
  readonly concurrency?: number;
}

/** An operation hung. Later cases are skipped because they would hang too. */
export class OperationHung extends Error {
  override readonly name = 'NeverEnded';
}

export class PluginTestEnvironment {
  readonly clock = new FakeClock();
  readonly options: PluginCheckOptions;
  readonly reports: SettlementReport[] = [];
  /** While set, publishes fail with this error. */
  publishFailure: Error | undefined;
  readonly reportProblem: (sentence: string) => void;
  readonly #broker = new EmbeddedBroker({ clock: this.clock, transactions: { store: memoryMetadataStore() } });
  readonly #plugin: Plugin;
  readonly #watchedPlugin: WatchedPlugin;
  #runtime: Runtime | undefined;

  constructor(plugin: Plugin, options: PluginCheckOptions, problem: (sentence: string) => void) {
    this.#plugin = plugin;
    this.options = options;
    this.reportProblem = problem;
    this.#watchedPlugin = new WatchedPlugin(plugin, {
      problem,
      mayReplaceResults: options.replaces ?? false,
      publishFailure: () => this.publishFailure,
    });
  }

  /** @param others Additional plugins to install. */
  async start(handler: HandlerUnderPlugin = {}, others: readonly Plugin[] = []): Promise<Runtime> {
    const { handle, handleBatch, concurrency = 4 } = handler;
    const redelivery = { backoff: fixedBackoff(STEP_MS), maxDeliveries: 3 };
    const shared = { name: 'handler', source: inbox, subscription: 'checked', redelivery, concurrency };
    const never = (): never => {
      throw new Error('this handler gets no message');
    };
    const definition =
      handleBatch === undefined
        ? defineHandler({ ...shared, handle: handle ?? never })
        : defineHandler({ ...shared, batch: { maxMessages: 3 }, handle: handleBatch });
    // Add no-op stand-ins for the plugins that this one must come after.
    const before = (this.#plugin.after ?? []).map((name) => ({ name }));
    const starting = Runtime.start({
      transport: embedded({ broker: this.#broker }),
      clock: this.clock,
      handlers: [definition],
      plugins: [...before, this.#watchedPlugin.wrapperPlugin, ...others],
      logger: { debug: ignore, info: ignore, warn: ignore, error: ignore },
      telemetry: { onSettled: (report) => void this.reports.push(report) },
      drainDeadlineMs: 60_000,
      callTimeoutMs: 60_000,
    });
    this.#runtime = await this.until(starting, 'runtime startup');
    return this.#runtime;
  }

  async publish(...texts: readonly string[]): Promise<void> {
    const encoder = new TextEncoder();
    for (const text of texts) await this.publishBytes(encoder.encode(text));
  }

  async publishBytes(payload: Uint8Array): Promise<void> {
    await this.#broker.publish(inbox.name, { payload, properties: {} });
  }

  /** Resolves after `ms` of virtual time. */
  advanceTime(ms: number): Promise<void> {
    return sleep(this.clock, ms);
  }

  /**
   * Returns the result of `work`.
   * @throws OperationHung on timeout.
   */
  async until<T>(work: Promise<T>, what: string): Promise<T> {
    let settled = false;
    const settle = (): void => void (settled = true);
    work.then(settle, settle);
    await this.eventually(() => settled, what);
    return work;
  }

  /** @throws OperationHung if `look` does not return true in time. */
  async eventually(look: () => boolean, what: string): Promise<void> {
    const begunMs = systemClock.now();
    await this.clock.advanceBy(0);
    for (let step = 0; !look(); step += 1) {
      if (step * STEP_MS >= TIMEOUT_MS && systemClock.now() - begunMs >= REAL_TIMEOUT_MS) {
        const open = this.#watchedPlugin.pendingHooks;
        throw new OperationHung(`${what} never ended${open.length === 0 ? '' : `; ${open.join(', ')} had not ended`}`);
      }
      if (step >= STEPS_WITHOUT_REAL_TIME) await sleep(systemClock, 1);
      await this.clock.advanceBy(STEP_MS);
    }
  }

  /** Waits until this many messages are finished. */
  allSettled(count: number): Promise<void> {
    return this.eventually(
      () =>
        this.reports.filter(({ settlement }) => settlement === 'acknowledge' || settlement === 'dead-letter').length >=
        count,
      'a run',
    );
  }

  /**
   * Closes the runtime and checks for leaks.
   * @throws OperationHung if a hook is still running.
   */
  async end(): Promise<void> {
    const runtime = this.#runtime;
    if (runtime?.state === 'running') await this.until(runtime.close(), 'closing');
    await this.clock.advanceBy(0);
    const timers = this.clock.pendingTimers.length;
    if (timers > 0) this.reportProblem(`after onClose, timers are left on the runtime's clock: ${timers}`);
    const open = this.#watchedPlugin.pendingHooks;
    if (open.length > 0) throw new OperationHung(`${open.join(', ')} had not ended when the runtime had closed`);
  }
}

function ignore(): void {
  // The check reports problems itself.
}
