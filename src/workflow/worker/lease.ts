// Acquires and renews the lease on one workflow. A lost lease is never regained. Every write carries its epoch.
import { PulseworkError, toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import type { Timer } from '../../ports/clock.js';
import type {
  AcquiredWorkflow,
  InboxEvent,
  KnownWorkflow,
  WorkflowKey,
  WorkflowRecord,
  WorkflowStore,
  WorkflowWrite,
  WriteAnswer,
} from '../../ports/workflow-store.js';
import type { ActivationParts } from './activation-parts.js';
import { WorkflowError, describeKey } from '../define/workflow-errors.js';

/** Delay before retrying a write with an unknown result. */
const RETRY_MS = seconds(1);
/** How soon an active workflow notices an event that another worker stored. */
const WATCH_MS = 250;

export class Lease {
  readonly #key: WorkflowKey;
  readonly #parts: ActivationParts;
  readonly #onNews: () => void;
  #acquired: AcquiredWorkflow | undefined;
  #writeVersion = 0;
  #untilMs = -Infinity;
  #inboxSeq = 0;
  #heartbeat: Timer | undefined;
  #unwatch: (() => void) | undefined;
  #lost = false;
  /** Interrupts the retry delay. */
  #onLost: (() => void) | undefined;

  /** @param onNews called when an event arrives or the lease is lost */
  constructor(key: WorkflowKey, parts: ActivationParts, onNews: () => void) {
    this.#key = key;
    this.#parts = parts;
    this.#onNews = onNews;
  }

  /** The record at the time of acquisition. */
  get record(): WorkflowRecord {
    if (this.#acquired === undefined) throw new Error('the lease was not acquired');
    return this.#acquired.record;
  }

  /**
   * @param known the cached version; if it is still current, the journal is not loaded
   * @param anyVersion also acquires a workflow that this worker has no definition for
   */
  async acquire(known: KnownWorkflow | undefined, anyVersion: boolean): Promise<AcquiredWorkflow | undefined> {
    const versions = anyVersion ? undefined : this.#parts.registered;
    const { clock, leaseMs, owner } = this.#parts;
    const nowMs = clock.now();
    const acquired = await this.#parts.store('acquiring a workflow', (store) =>
      store.acquire(this.#key, { owner, nowMs, leaseMs, known, versions }),
    );
    if (acquired === undefined) return undefined;
    this.#acquired = acquired;
    this.#writeVersion = acquired.writeVersion;
    this.#inboxSeq = acquired.inbox.at(-1)?.seq ?? 0;
    this.#untilMs = nowMs + leaseMs;
    this.#schedule();
    this.#unwatch = this.#parts.changes?.watch(this.#key, WATCH_MS, ({ inboxSeq }) =>
      clock.nextTurn(() => this.#sawEvent(inboxSeq)),
    );
    return acquired;
  }

  /** @throws WorkflowError WORKFLOW_LEASE_LOST */
  check(): void {
    if (!this.#lost && this.#parts.clock.now() < this.#untilMs) return;
    this.lose();
    throw this.#error();
  }

  /** Retries the write until its result is known. @throws WorkflowError WORKFLOW_LEASE_LOST */
  async write(write: Omit<WorkflowWrite, 'epoch' | 'expectedVersion' | 'nowMs'>): Promise<WriteAnswer> {
    const epoch = this.#acquired?.epoch ?? 0;
    const whole: WorkflowWrite = {
      epoch,
      expectedVersion: this.#writeVersion,
      nowMs: this.#parts.clock.now(),
      ...write,
    };
    const answer = await this.withRetries('writing a workflow', (store) => store.write(this.#key, whole));
    this.#writeVersion = answer.writeVersion;
    return answer;
  }

  /** Reads events after `afterSeq`. Retries, so that a failed read does not discard finished steps. */
  inbox(afterSeq: number): Promise<readonly InboxEvent[]> {
    return this.withRetries('reading workflow events', (store) => store.inbox(this.#key, afterSeq));
  }

  lose(): void {
    if (this.#lost) return;
    this.#lost = true;
    this.end();
    this.#onLost?.();
    this.#onNews();
  }

  /** Stops renewing the lease. */
  end(): void {
    this.#unwatch?.();
    this.#heartbeat?.cancel();
    this.#heartbeat = undefined;
  }

  #sawEvent(seq: number): void {
    if (seq <= this.#inboxSeq) return;
    this.#inboxSeq = seq;
    this.#onNews();
  }

  #schedule(): void {
    this.#heartbeat = this.#parts.clock.setTimer(this.#parts.heartbeatMs, () => void this.#renew());
  }

  async #renew(): Promise<void> {
    const { clock, leaseMs } = this.#parts;
    const nowMs = clock.now();
    // Abort running steps on expiry even if the renewal call hangs.
    const tooLate = clock.setTimer(Math.max(0, this.#untilMs - nowMs), () => this.lose());
    try {
      const renewed = await this.#parts.storeOnce('renewing a lease', (store) =>
        store.renew(this.#key, this.#acquired?.epoch ?? 0, { nowMs, leaseMs }),
      );
      if (this.#heartbeat === undefined) return;
      if (renewed === undefined) {
        this.lose();
        return;
      }
      this.#untilMs = nowMs + leaseMs;
      this.#sawEvent(renewed.inboxSeq);
    } catch (error) {
      this.#parts.logger.warn('workflow lease was not renewed', { ...this.#fields, error: toError(error) });
    } finally {
      tooLate.cancel();
    }
    if (this.#heartbeat === undefined) return;
    if (clock.now() >= this.#untilMs) this.lose();
    else this.#schedule();
  }

  async withRetries<T>(what: string, call: (store: WorkflowStore) => Promise<T>): Promise<T> {
    for (;;) {
      this.check();
      try {
        return await this.#parts.store(what, call);
      } catch (error) {
        if (error instanceof PulseworkError && error.code === 'WORKFLOW_LEASE_LOST') this.lose();
        this.#parts.logger.warn(`${what} failed`, { ...this.#fields, error: toError(error) });
      }
      await this.#pause();
    }
  }

  #pause(): Promise<void> {
    if (this.#lost) return Promise.resolve();
    return new Promise((resolve) => {
      this.#onLost = resolve;
      this.#parts.clock.setTimer(RETRY_MS, resolve);
    });
  }

  get #fields(): { readonly workflow: string; readonly id: string } {
    return { workflow: this.#key.name, id: this.#key.id };
  }

  #error(): WorkflowError {
    return new WorkflowError('WORKFLOW_LEASE_LOST', `this worker lost its lease on workflow ${describeKey(this.#key)}`);
  }
}
