// Decides which queued workflow runs next. Workflow types share `concurrency`, and each has a small reserve beyond it,
// so that slow steps of one type cannot stall the others.
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';

const CONCURRENCY_SHARE_RESERVED_PER_TYPE = 0.1;
/** Shorter activations are not worth the broker round trip that passes them to another worker. */
const SHORT_ACTIVATION_THRESHOLD_MS = 1_000;
/** The weight of the latest activation in `averageDurationMs`. */
const DURATION_EWMA_WEIGHT = 0.1;
/** Terminations run no user code and have their own queue. No workflow can have this name. */
const TERMINATION_QUEUE_NAME = '';
/** No workflow's name can begin with this. */
const URGENT_QUEUE_PREFIX = 'pulsework/urgent/';

interface WorkflowTypeQueue {
  /** By `keyText`, in arrival order. */
  readonly waitingKeys: Map<string, WorkflowKey>;
  activeCount: number;
  /** A moving average of how long an activation takes. */
  averageDurationMs?: number;
}

export interface ActivationSlot {
  readonly keyString: string;
  readonly key: WorkflowKey;
  readonly isTermination: boolean;
  /** @param tookMs undefined if the workflow did not run */
  release(tookMs: number | undefined): void;
}

export class ActivationQueue {
  readonly #concurrency: number;
  readonly #reservedSlotsPerType: number;
  readonly #queueByWorkflowType: Map<string, WorkflowTypeQueue> = new Map();
  /** A workflow waits in one queue at most. */
  readonly #queueByWaitingKey: Map<string, WorkflowTypeQueue> = new Map();
  #activeCount = 0;

  constructor(concurrency: number) {
    this.#concurrency = concurrency;
    this.#reservedSlotsPerType = Math.ceil(concurrency * CONCURRENCY_SHARE_RESERVED_PER_TYPE);
  }

  /** Whether to offer new work to other workers. A quick type first uses all free slots, a slow one only its reserve. */
  shouldOfferToOtherWorkers(name: string): boolean {
    const queue = this.#queueOf(name);
    const isQuick = (queue.averageDurationMs ?? Infinity) < SHORT_ACTIVATION_THRESHOLD_MS;
    return (
      queue.waitingKeys.size >= (isQuick ? this.#countFreeSlots(queue) : this.#reservedSlotsPerType - queue.activeCount)
    );
  }

  /** Whether workflows of this type already wait for a slot, so that a scan for more would be in vain. */
  isBackedUp(name: string): boolean {
    const queue = this.#queueOf(name);
    return queue.waitingKeys.size > Math.max(0, this.#countFreeSlots(queue));
  }

  add(text: string, key: WorkflowKey, terminates: boolean): void {
    if (terminates) this.#moveTo(TERMINATION_QUEUE_NAME, text, key);
    else if (!this.#queueByWaitingKey.has(text)) this.#moveTo(key.name, text, key);
  }

  /** Such workflows have a queue and a reserve beside those of their type, so they do not wait for its backlog. */
  addUrgent(text: string, key: WorkflowKey): void {
    if (this.#queueByWaitingKey.get(text) === this.#queueOf(TERMINATION_QUEUE_NAME)) return;
    this.#moveTo(URGENT_QUEUE_PREFIX + key.name, text, key);
  }

  /** Takes the oldest workflow of the type that has the fewest active ones. Returns undefined if none may run. */
  take(): ActivationSlot | undefined {
    const queue = this.#leastActiveQueue();
    if (queue === undefined) return undefined;
    const [text, key] = queue.waitingKeys.entries().next().value as [string, WorkflowKey];
    queue.waitingKeys.delete(text);
    this.#queueByWaitingKey.delete(text);
    return this.#occupySlot(queue, text, key);
  }

  /** Returns a slot at once, unless the workflow is queued or is better left to other workers. */
  reserve(text: string, key: WorkflowKey): ActivationSlot | undefined {
    const queue = this.#queueOf(key.name);
    const isQueued = this.#queueByWaitingKey.has(text);
    return isQueued || this.shouldOfferToOtherWorkers(key.name) ? undefined : this.#occupySlot(queue, text, key);
  }

  #occupySlot(queue: WorkflowTypeQueue, text: string, key: WorkflowKey): ActivationSlot {
    queue.activeCount += 1;
    this.#activeCount += 1;
    const release = (tookMs: number | undefined): void => {
      if (tookMs !== undefined) {
        queue.averageDurationMs =
          DURATION_EWMA_WEIGHT * tookMs + (1 - DURATION_EWMA_WEIGHT) * (queue.averageDurationMs ?? tookMs);
      }
      queue.activeCount -= 1;
      this.#activeCount -= 1;
    };
    return { keyString: text, key, isTermination: queue === this.#queueOf(TERMINATION_QUEUE_NAME), release };
  }

  clear(): void {
    for (const { waitingKeys } of this.#queueByWorkflowType.values()) waitingKeys.clear();
    this.#queueByWaitingKey.clear();
  }

  /** A workflow that is already in that queue keeps its place. */
  #moveTo(name: string, text: string, key: WorkflowKey): void {
    const queue = this.#queueOf(name);
    const previous = this.#queueByWaitingKey.get(text);
    if (previous !== queue) previous?.waitingKeys.delete(text);
    queue.waitingKeys.set(text, key);
    this.#queueByWaitingKey.set(text, queue);
  }

  #leastActiveQueue(): WorkflowTypeQueue | undefined {
    let least: WorkflowTypeQueue | undefined;
    for (const queue of this.#queueByWorkflowType.values()) {
      const mayRun = queue.waitingKeys.size > 0 && this.#countFreeSlots(queue) > 0;
      if (mayRun && queue.activeCount < (least?.activeCount ?? Infinity)) least = queue;
    }
    return least;
  }

  #countFreeSlots({ activeCount }: WorkflowTypeQueue): number {
    return Math.max(this.#concurrency - this.#activeCount, this.#reservedSlotsPerType - activeCount);
  }

  #queueOf(name: string): WorkflowTypeQueue {
    const queue: WorkflowTypeQueue = this.#queueByWorkflowType.get(name) ?? { waitingKeys: new Map(), activeCount: 0 };
    this.#queueByWorkflowType.set(name, queue);
    return queue;
  }
}
