// Starts the batches of one handler, up to `concurrency` at a time.
import { Alarm } from '../../core/base/async/timers.js';
import { MESSAGE_ID_PROPERTY } from '../../core/message/id-properties.js';
import { systemClock } from '../../system/system-clock.js';
import { handledMessageIds } from '../base/forwarded-ids.js';
import { BatchQueue } from '../schedule/batch-queue.js';
import { sortByPosition } from '../schedule/position-order.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import { POSTPONED_DISPOSITION } from '../state/disposition.js';
import { BatchCaller } from './batch-caller.js';
import type { BatchMember, BatchServices } from './batch-member.js';
import { Batch } from './batch.js';

const NOT_RUNNING: Promise<void> = Promise.resolve();
/** Long enough to fetch more messages from the broker. */
const MAX_TOP_UP_WAIT_MS = 100;

export class BatchRunner {
  readonly #services: BatchServices;
  readonly #queue: BatchQueue;
  readonly #caller: BatchCaller;
  readonly #earlyStartCheck: Alarm;
  readonly #unfinishedBatches: Set<Batch> = new Set();
  readonly #batchesWithSlot: Set<Batch> = new Set();
  /** Set while queued deliveries wait for a slot. `room` means that no further message could join them. */
  #queueAwaits: 'slot' | 'room' | undefined;

  constructor(services: BatchServices) {
    const {
      limits,
      clock,
      loop,
      scheduler: { orderedBatches },
    } = services;
    this.#services = services;
    const wake = (): void => loop.wake();
    // A real timer keeps the context that set it. A virtual one fires in the context of whoever advances the clock.
    const wakeFromTimer = clock === systemClock ? wake : (): void => loop.inOwnContext(wake);
    this.#queue = new BatchQueue(limits, clock, wakeFromTimer);
    this.#caller = new BatchCaller(services);
    // The timer lets the deliveries that are ready now join first.
    this.#earlyStartCheck = new Alarm(clock, () => {
      this.#queue.endWaitIfAny((record) => orderedBatches?.shouldFlushBatchNow(record) === true);
      wakeFromTimer();
    });
    if (orderedBatches !== undefined) orderedBatches.onMessageQueued = () => this.#earlyStartCheck.ensureSet(0);
  }

  /** How many more deliveries fit into batches that could start now. */
  get freeCapacity(): number {
    const { plan, limits } = this.#services;
    return Math.max(0, (plan.concurrency - this.#batchesWithSlot.size) * limits.maxMessages - this.#queue.size);
  }

  get isIdle(): boolean {
    return this.#unfinishedBatches.size === 0;
  }

  add(record: DeliveryRecord): void {
    this.#queue.add(record);
    if (this.#services.scheduler.orderedBatches !== undefined) this.#earlyStartCheck.ensureSet(0);
  }

  startDueBatches(limiter: { readonly holdsBackMessages: boolean } | undefined): void {
    const { plan, limits, scheduler, loop } = this.#services;
    while (this.#batchesWithSlot.size < plan.concurrency) {
      // The running batches kept this one from filling. If it started small, so would every second batch after it.
      if (this.#queueAwaits === 'room' || (this.#queueAwaits === 'slot' && limiter?.holdsBackMessages === true)) {
        this.#queue.extendWait(Math.min(limits.maxWaitMs, MAX_TOP_UP_WAIT_MS));
      }
      this.#queueAwaits = undefined;
      const records = this.#queue.takePrefix();
      if (records === undefined) return;
      void loop.inFreshContext(() => this.#run(records));
    }
    if (this.#queue.size > 0 && this.#queueAwaits !== 'room') {
      this.#queueAwaits = scheduler.freeSlotCount === 0 ? 'room' : 'slot';
    }
  }

  /** Starts partial batches without waiting for more messages. */
  flush(): void {
    this.#queue.flush();
    this.#services.loop.wake();
  }

  connectionLost(topic: string): void {
    this.#returnToScheduler(this.#queue.remove(({ message }) => message.id.topic === topic));
    this.reviewHeldBatches();
  }

  reviewHeldBatches(): void {
    for (const { settlement } of this.#unfinishedBatches) settlement.sender.reviewWait();
  }

  /** Returns every delivery that has not reached the handler. */
  interrupt(): void {
    this.#returnToScheduler(this.#queue.remove(() => true));
    for (const batch of this.#unfinishedBatches) batch.interrupt();
  }

  close(): void {
    this.#queue.close();
    this.#earlyStartCheck.close();
    for (const batch of this.#unfinishedBatches) {
      batch.interrupt();
      batch.settlement.sender.close();
    }
  }

  async #run(records: readonly DeliveryRecord[]): Promise<void> {
    const { plan, scheduler, loop } = this.#services;
    // A retry joins the queue at its end, but must not follow a newer value of a compacted key.
    const ordered = plan.spec.readCompacted === true && plan.ordering === 'none' ? sortByPosition(records) : records;
    const members = ordered.map((record, index) => this.#toMember(record, index));
    const batch: Batch = new Batch(members, this.#services, this.#caller, () => {
      // A single slot keeps the output in input order, so it stays taken until that is stored.
      if (plan.concurrency <= 1) return;
      const hadSlot = this.#batchesWithSlot.delete(batch);
      if (hadSlot) loop.wake();
    });
    this.#unfinishedBatches.add(batch);
    this.#batchesWithSlot.add(batch);
    const leftOut = scheduler.orderedBatches?.closeGroupsOf(records);
    if (leftOut !== undefined && leftOut.size > 0) {
      this.#returnToScheduler(this.#queue.remove((record) => leftOut.has(record)));
    }
    const messageIds = records.flatMap(({ message }) => message.properties[MESSAGE_ID_PROPERTY] ?? []);
    for (const id of messageIds) handledMessageIds.add(id);
    await batch.run();
    for (const id of messageIds) handledMessageIds.delete(id);
    const { settlement } = batch;
    const returning = await settlement.takeReturning();
    this.#batchesWithSlot.delete(batch);
    this.#returnToScheduler(settlement.blocksNextBatch ? [...returning, ...this.#queue.remove(() => true)] : returning);
    await settlement.whenFinished();
    this.#unfinishedBatches.delete(batch);
    loop.wake();
  }

  #returnToScheduler(records: readonly DeliveryRecord[]): void {
    const { loop } = this.#services;
    loop.inOneStep(() => {
      for (const record of records) loop.complete(record, POSTPONED_DISPOSITION);
    });
  }

  #toMember(record: DeliveryRecord, index: number): BatchMember {
    return {
      record,
      index,
      queue: this.#services.scheduler.orderedQueueOf(record),
      connection: record.message.connection,
      state: 'idle',
      attempt: undefined,
      request: undefined,
      running: NOT_RUNNING,
      recording: undefined,
      result: 'postponed',
      hasReturnedOutput: false,
    };
  }
}
