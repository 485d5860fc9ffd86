// Advances the virtual time of one run of a saga, as far as its workflows need.
import type { EmbeddedBroker } from '../../pulsar/broker/embedded-broker.js';
import { seconds } from '../../core/base/options.js';
import type { WorkflowRecord, WorkflowStore } from '../../ports/workflow/workflow-store.js';
import { sleepOneRealMs } from '../../system/real-event-loop.js';
import type { DeclaredWorkflow } from '../../workflow/define/runnable-workflow.js';
import { isInternalRecord } from '../../workflow/storage/internal/record-kinds.js';
import type { FakeClock } from '../faults/fake-clock.js';
import { findNextDueWorkflow } from '../workflow/next-due.js';
import { hasMessageInProgress, hasPendingTimer } from '../workflow/pending-work.js';

/** A fake that takes longer is assumed to wait for virtual time, such as the timeout of its step. */
const MAX_REAL_WAIT_MS = 200;
/** Longer than the delivery of a workflow's messages, and of an injected cancellation. */
const MIN_STEP_MS = seconds(1);

interface World {
  readonly clock: FakeClock;
  readonly broker: EmbeddedBroker;
  readonly store: WorkflowStore;
  readonly workflows: readonly DeclaredWorkflow[];
}

export class SagaClock {
  readonly #world: World;
  readonly #runningFakes = new Set<Promise<unknown>>();

  constructor(world: World) {
    this.#world = world;
  }

  awaitFake<T>(call: () => T | Promise<T>): Promise<T> {
    const running = (async () => call())().finally(() => this.#runningFakes.delete(running));
    this.#runningFakes.add(running);
    return running;
  }

  async pass(ms: number): Promise<void> {
    const { clock } = this.#world;
    const endMs = clock.now() + ms;
    let stepMs = 0;
    do {
      await clock.advanceBy(stepMs);
      await this.#waitForFakes();
      stepMs = Math.min(clock.pendingTimers[0] ?? Infinity, endMs - clock.now());
    } while (clock.now() < endMs);
  }

  /** Ends early once time alone changes nothing. */
  async passUntilIdle(maxMs: number): Promise<void> {
    const { clock, broker } = this.#world;
    const endMs = clock.now() + maxMs;
    let messageWaitMs = MIN_STEP_MS;
    do {
      await this.pass(MIN_STEP_MS);
      const wakeMs = await this.#findNextWakeMs(endMs);
      const hasMessage = hasMessageInProgress(broker);
      if (wakeMs === undefined && !hasMessage) return;
      messageWaitMs = hasMessage ? 2 * messageWaitMs : MIN_STEP_MS;
      const untilMs = Math.min(wakeMs ?? clock.now() + messageWaitMs, endMs);
      await this.pass(Math.max(0, untilMs - clock.now()));
    } while (clock.now() < endMs);
  }

  async #findNextWakeMs(beforeMs: number): Promise<number | undefined> {
    const { clock, store, workflows } = this.#world;
    const records = (await store.list({ limit: Number.MAX_SAFE_INTEGER })).filter((each) => !isInternalRecord(each));
    // A blocked run is tried again, and a parent repeats its request to a stuck child, without end.
    const needsOperator = records.some(({ status }) => status === 'stuck' || status === 'blocked');
    if (needsOperator && !records.some(hasOwnWork) && !(await hasPendingTimer(store, workflows, clock.now()))) {
      return undefined;
    }
    const names = workflows.map(({ name }) => name);
    return (await findNextDueWorkflow(store, names, beforeMs))?.wakeMs;
  }

  async #waitForFakes(): Promise<void> {
    while (this.#runningFakes.size > 0) {
      const awaited = [...this.#runningFakes];
      const isRunning = (): boolean => awaited.some((fake) => this.#runningFakes.has(fake));
      for (let waitedMs = 0; waitedMs < MAX_REAL_WAIT_MS && isRunning(); waitedMs++) await sleepOneRealMs();
      for (const fake of awaited) this.#runningFakes.delete(fake);
      await this.#world.clock.advanceBy(0);
    }
  }
}

function hasOwnWork({ status, waits }: WorkflowRecord): boolean {
  const isPassive = waits.every(
    ({ command, limiter }) => limiter === undefined && ['child', 'signal'].includes(command),
  );
  return status === 'running' && (waits.length === 0 || !isPassive);
}
