// Graceful shutdown on process signals: the first drains the runtime and the second closes it immediately. The plugin
// never exits the process; await `runtime.closed` for that.
import { PulseworkError, describeValue, toError } from '../core/base/errors.js';
import { checkOptions, option, type OptionTable } from '../core/base/option-table.js';
import { OptionChecker } from '../core/base/options.js';
import type { Timer } from '../ports/clock.js';
import type { Plugin } from '../ports/plugin.js';
import { STOP_SIGNALS, type ProcessSignals } from '../ports/process-signals.js';
import type { RuntimeControl } from '../ports/runtime-view.js';

export interface DrainOnSignalsOptions {
  /** The signals to handle. @default ['SIGTERM', 'SIGINT'] */
  readonly signals?: readonly string[] | undefined;
  /** The source of signals. @default this process */
  readonly processSignals?: ProcessSignals | undefined;
}

/** Launchers such as npm forward a Ctrl-C that the child already received. Repeats within this time count once. */
const DUPLICATE_SIGNAL_WINDOW_MS = 500;
/** Retry interval while the runtime is still starting. */
const STOP_RETRY_DELAY_MS = 100;

/**
 * @param systemSignals the default source of signals.
 * @throws ConfigurationError if an option is invalid or unknown.
 */
export function drainOnSignals(options: DrainOnSignalsOptions, systemSignals: ProcessSignals): Plugin {
  checkDrainOptions(options, systemSignals);
  return new DrainOnSignals(options.signals ?? STOP_SIGNALS, options.processSignals ?? systemSignals);
}

class DrainOnSignals implements Plugin {
  readonly name = 'drain-on-signals';
  readonly #signals: readonly string[];
  readonly #processSignals: ProcessSignals;
  #listenerRemovers: (() => void)[] = [];
  #firstSignal: { readonly signal: string; readonly atMs: number } | undefined;
  #stopRetryTimer: Timer | undefined;

  constructor(signals: readonly string[], processSignals: ProcessSignals) {
    this.#signals = signals;
    this.#processSignals = processSignals;
  }

  onStart(runtime: RuntimeControl): void {
    this.#firstSignal = undefined;
    for (const signal of new Set(this.#signals)) {
      this.#listenerRemovers.push(this.#processSignals.on(signal, () => this.#onSignal(signal, runtime)));
    }
  }

  onClose(): void {
    this.#stopRetryTimer?.cancel();
    this.#removeListeners();
  }

  #removeListeners(): void {
    for (const stop of this.#listenerRemovers.splice(0)) stop();
  }

  #onSignal(signal: string, runtime: RuntimeControl): void {
    const { clock, logger } = runtime;
    if (this.#firstSignal === undefined) {
      this.#firstSignal = { signal, atMs: clock.now() };
      logger.info('signal received; shutting down gracefully (send it again to close immediately)', { signal });
      this.#stop('drain', runtime);
      return;
    }
    if (signal === this.#firstSignal.signal && clock.now() - this.#firstSignal.atMs < DUPLICATE_SIGNAL_WINDOW_MS) {
      return;
    }
    // Restore default handling, so that a third signal terminates the process.
    this.#removeListeners();
    logger.warn('second signal received; closing without waiting for running handlers', { signal });
    this.#stop('close', runtime);
  }

  /** Not awaited. `runtime.closed` reports the result. */
  #stop(how: 'drain' | 'close', runtime: RuntimeControl): void {
    this.#stopRetryTimer?.cancel();
    const failed = (error: unknown): void => this.#onStopFailed(how, runtime, toError(error));
    try {
      runtime[how]().catch(failed);
    } catch (error) {
      failed(error);
    }
  }

  /** The runtime cannot stop while other plugins are starting, so retry instead of losing the signal. */
  #onStopFailed(how: 'drain' | 'close', runtime: RuntimeControl, error: Error): void {
    if (error instanceof PulseworkError && error.code === 'ILLEGAL_STATE') {
      this.#stopRetryTimer = runtime.clock.setTimer(STOP_RETRY_DELAY_MS, () => this.#stop(how, runtime));
    } else runtime.logger.error(`the runtime failed to ${how}`, { plugin: this.name, error });
  }
}

const DRAIN_ON_SIGNALS_OPTIONS = {
  signals: option.checkedSeparately(),
  processSignals: option.checkedSeparately(),
} satisfies OptionTable<DrainOnSignalsOptions>;

function checkDrainOptions(options: DrainOnSignalsOptions, systemSignals: ProcessSignals): void {
  const check = new OptionChecker('drainOnSignals');
  if (check.object('options', options)) {
    checkOptions(DRAIN_ON_SIGNALS_OPTIONS, options, check);
    const { signals, processSignals = systemSignals }: DrainOnSignalsOptions = options;
    const before = check.problems.length;
    check.methods('processSignals', processSignals, ['on'], 'see the ProcessSignals interface');
    if (check.problems.length === before) checkSignals(signals, processSignals.names, check);
  }
  check.throwIfAny();
}

function checkSignals(signals: unknown, names: readonly string[], check: OptionChecker): void {
  if (signals === undefined) return;
  if (!Array.isArray(signals) || signals.length === 0) {
    check.problem(`"signals" must be a non-empty array of signal names, got ${describeValue(signals)}`);
    return;
  }
  for (const signal of signals as readonly unknown[]) {
    if (names.includes(signal as string)) continue;
    const rule = `must contain only signals that this process can handle, such as ${STOP_SIGNALS.join(' and ')}`;
    check.problem(`"signals" ${rule}; got ${describeValue(signal)}`);
  }
}
