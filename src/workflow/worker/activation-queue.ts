// Decides which queued workflow runs next. Workflow types share `concurrency`, and each has a small reserve beyond it,
// so that slow steps of one type cannot stall the others.
import type { WorkflowKey } from '../../ports/workflow-store.js';

const RESERVE_RATIO = 0.1;
/** Shorter activations are not worth the broker round trip that passes them to another worker. */
const QUICK_MS = 1_000;
/** The weight of the latest activation in `typicalMs`. */
const SMOOTHING = 0.1;
/** Terminations run no user code and have their own queue. No workflow can have this name. */
const TERMINATIONS = '';

interface TypeQueue {
  /** By `keyText`, in arrival order. */
  readonly waiting: Map<string, WorkflowKey>;
  active: number;
  /** A moving average of how long an activation takes. */
  typicalMs?: number;
}

export interface ActivationSlot {
  readonly text: string;
  readonly key: WorkflowKey;
  readonly terminates: boolean;
  /** @param tookMs undefined if the workflow did not run */
  release(tookMs: number | undefined): void;
}

export class ActivationQueue {
  readonly #concurrency: number;
  readonly #reserve: number;
  readonly #queues: Map<string, TypeQueue> = new Map();
  #active = 0;

  constructor(concurrency: number) {
    this.#concurrency = concurrency;
    this.#reserve = Math.ceil(concurrency * RESERVE_RATIO);
  }

  /** Whether to offer new work to other workers. A quick type first uses all free slots, a slow one only its reserve. */
  isBusy(name: string): boolean {
    const queue = this.#queueOf(name);
    const isQuick = (queue.typicalMs ?? Infinity) < QUICK_MS;
    return queue.waiting.size >= (isQuick ? this.#freeSlots(queue) : this.#reserve - queue.active);
  }

  add(text: string, key: WorkflowKey, terminates: boolean): void {
    if (this.#queueOf(TERMINATIONS).waiting.has(text)) return;
    if (terminates) this.#queueOf(key.name).waiting.delete(text);
    const queue = this.#queueOf(terminates ? TERMINATIONS : key.name);
    queue.waiting.set(text, key);
  }

  /** Takes the oldest workflow of the type that has the fewest active ones. Returns undefined if none may run. */
  take(): ActivationSlot | undefined {
    const [next] = [...this.#queues]
      .filter(([, queue]) => queue.waiting.size > 0 && this.#freeSlots(queue) > 0)
      .toSorted(([, a], [, b]) => a.active - b.active);
    if (next === undefined) return undefined;
    const [name, queue] = next;
    const [text, key] = queue.waiting.entries().next().value as [string, WorkflowKey];
    queue.waiting.delete(text);
    queue.active += 1;
    this.#active += 1;
    const release = (tookMs: number | undefined): void => {
      if (tookMs !== undefined) queue.typicalMs = SMOOTHING * tookMs + (1 - SMOOTHING) * (queue.typicalMs ?? tookMs);
      queue.active -= 1;
      this.#active -= 1;
    };
    return { text, key, terminates: name === TERMINATIONS, release };
  }

  clear(): void {
    for (const { waiting } of this.#queues.values()) waiting.clear();
  }

  #freeSlots({ active }: TypeQueue): number {
    return Math.max(this.#concurrency - this.#active, this.#reserve - active);
  }

  #queueOf(name: string): TypeQueue {
    const queue: TypeQueue = this.#queues.get(name) ?? { waiting: new Map(), active: 0 };
    this.#queues.set(name, queue);
    return queue;
  }
}
