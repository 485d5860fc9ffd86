// Schedules activations, with bounded concurrency, for workflows that are due or have new events. A periodic scan finds
// due workflows. Those that become due before the next scan get a timer.
import { PulseworkError, toError } from '../../core/base/errors.js';
import { hours, seconds } from '../../core/base/options.js';
import type { Timer } from '../../ports/clock.js';
import type { WorkflowKey } from '../../ports/workflow-store.js';
import { Activation } from './activation.js';
import type { ActivationParts } from './activation-parts.js';
import { keyText } from '../events/workflow-ids.js';

/** Maximum workflows per scan. A full page brings the next scan forward. */
const SCAN_LIMIT = 1_000;
const PURGE_LIMIT = 1_000;
/** Minimum delay between scans after a full page. */
const MIN_SCAN_MS = 100;
/** Delay after a failed scan. */
const RETRY_MS = seconds(5);
/** Finished workflows may outlive `retentionMs` by this much. */
const PURGE_INTERVAL_MS = hours(1);

export interface ActivationsOptions {
  readonly parts: ActivationParts;
  readonly names: readonly string[];
  readonly concurrency: number;
  readonly scanIntervalMs: number;
  readonly retentionMs: number;
  /** Called with each scan. */
  readonly onScan: () => void;
}

export class Activations {
  readonly #options: ActivationsOptions;
  readonly #active = new Map<string, Activation>();
  /** In arrival order. */
  readonly #queue = new Map<string, WorkflowKey>();
  readonly #timers = new Map<string, { readonly wakeMs: number; readonly timer: Timer }>();
  #scan: Timer | undefined;
  #purgedMs = -Infinity;
  #isOpen = true;
  #onIdle: (() => void) | undefined;

  constructor(options: ActivationsOptions) {
    this.#options = options;
  }

  start(): void {
    void this.#scanNow();
  }

  /** Activates a workflow that is due or has a new event. */
  wake(key: WorkflowKey): void {
    const text = keyText(key);
    if (!this.#isOpen) return;
    const active = this.#active.get(text);
    if (active !== undefined) active.wake();
    else this.#queue.set(text, key);
    this.#fill();
  }

  /** Stops scheduling, and resolves once running activations finish. */
  async drain(): Promise<void> {
    this.#close();
    for (const activation of this.#active.values()) activation.drain();
    if (this.#active.size > 0) await new Promise<void>((resolve) => (this.#onIdle = resolve));
  }

  interrupt(reason: Error): void {
    for (const activation of this.#active.values()) activation.interrupt(reason);
  }

  /** Leaves running workflows to other workers. */
  abandon(): void {
    this.#close();
    for (const activation of this.#active.values()) activation.abandon();
  }

  #close(): void {
    this.#isOpen = false;
    this.#scan?.cancel();
    for (const { timer } of this.#timers.values()) timer.cancel();
    this.#timers.clear();
    this.#queue.clear();
  }

  #fill(): void {
    for (const [text, key] of this.#queue) {
      if (this.#active.size >= this.#options.concurrency) return;
      this.#queue.delete(text);
      const activation = new Activation(key, this.#options.parts);
      this.#active.set(text, activation);
      void this.#run(text, key, activation);
    }
  }

  async #run(text: string, key: WorkflowKey, activation: Activation): Promise<void> {
    let wakeMs: number | undefined;
    let hasFailed = false;
    try {
      wakeMs = await activation.run();
    } catch (error) {
      // Any worker can resume the workflow once the lease expires.
      const isLost = error instanceof PulseworkError && error.code === 'WORKFLOW_LEASE_LOST';
      const { logger } = this.#options.parts;
      const about = { workflow: key.name, id: key.id, error: toError(error) };
      if (isLost) logger.info('workflow lease lost; another worker may take over', about);
      else logger.warn('the worker could not run a workflow and will try again', about);
      hasFailed = true;
      // A failed acquire may still have taken the lease, so wait for it to expire.
      wakeMs = this.#options.parts.clock.now() + this.#options.parts.leaseMs;
    }
    this.#active.delete(text);
    if (this.#isOpen) {
      // The activation may have missed a wake-up just before it ended.
      if (activation.wasWoken && !hasFailed) this.wake(key);
      else this.#wakeLater(key, activation, wakeMs);
      this.#fill();
    }
    if (this.#active.size === 0) this.#onIdle?.();
  }

  /** Keeps the existing timer if the lease was not acquired, because its holder may be dead. */
  #wakeLater(key: WorkflowKey, { wasAcquired }: Activation, wakeMs: number | undefined): void {
    if (wasAcquired) this.#cancel(keyText(key));
    if (wakeMs !== undefined) this.#wakeAt(key, wakeMs);
  }

  #cancel(text: string): void {
    this.#timers.get(text)?.timer.cancel();
    this.#timers.delete(text);
  }

  /** Sets a timer if the workflow is due before the next scan. */
  #wakeAt(key: WorkflowKey, wakeMs: number): void {
    const delayMs = wakeMs - this.#options.parts.clock.now();
    const text = keyText(key);
    if (!this.#isOpen || delayMs > this.#options.scanIntervalMs || this.#active.has(text)) return;
    if ((this.#timers.get(text)?.wakeMs ?? Infinity) <= wakeMs) return;
    this.#cancel(text);
    const run = (): void => {
      this.#timers.delete(text);
      this.wake(key);
    };
    this.#timers.set(text, { wakeMs, timer: this.#options.parts.clock.setTimer(Math.max(0, delayMs), run) });
  }

  async #scanNow(): Promise<void> {
    const { parts, names, scanIntervalMs } = this.#options;
    let nextMs = scanIntervalMs;
    try {
      const nowMs = parts.clock.now();
      const question = { names, beforeMs: nowMs + scanIntervalMs, limit: SCAN_LIMIT };
      const due = await parts.store('scanning for due workflows', (store) => store.due(question));
      // A full page means that more workflows may be due after the last one.
      const last = due.length === SCAN_LIMIT ? due.at(-1) : undefined;
      if (last !== undefined) nextMs = Math.min(scanIntervalMs, Math.max(MIN_SCAN_MS, last.wakeMs - nowMs));
      for (const { name, id, wakeMs } of due) {
        if (wakeMs > nowMs) this.#wakeAt({ name, id }, wakeMs);
        else if (!this.#active.has(keyText({ name, id }))) this.wake({ name, id });
      }
      await this.#purge(nowMs);
    } catch (error) {
      parts.logger.warn('the scan for due workflows failed', { error: toError(error) });
      nextMs = Math.min(RETRY_MS, scanIntervalMs);
    }
    if (!this.#isOpen) return;
    this.#options.onScan();
    this.#scan = parts.clock.setTimer(nextMs, () => void this.#scanNow());
  }

  async #purge(nowMs: number): Promise<void> {
    const { parts, retentionMs } = this.#options;
    if (nowMs - this.#purgedMs < PURGE_INTERVAL_MS) return;
    const times = { nowMs, endedBeforeMs: nowMs - retentionMs, limit: PURGE_LIMIT };
    const purged = await parts.storeOnce('purging finished workflows', (store) => store.purge(times));
    if (purged < PURGE_LIMIT) this.#purgedMs = nowMs;
  }
}
