// Groups the concurrent events of one workflow, such as the results of its children. Each append locks the workflow's row
// until its commit, so separate statements would wait in line, each on a connection of the pool. Unlike the commands of
// `command-appender.ts`, the events have different senders, so one that fails does not fail the later ones.
import { PulseworkError } from '../../../core/base/errors.js';
import { seconds } from '../../../core/base/options.js';
import { endsWithin } from '../../../core/base/async/waits.js';
import type { Clock } from '../../../ports/clock.js';
import type { WorkflowKey, WorkflowStore } from '../../../ports/workflow/workflow-store.js';
import { MAX_GROUPED_CALL_JSON_LENGTH } from '../database/call-batcher.js';
import type { QueuedCommand } from './command-appender.js';
import { serializeWorkflowKey } from './workflow-rows.js';

const MAX_EVENTS_PER_STATEMENT = 100;
/** A dead connection delays the later events by no more than this. */
const MAX_WAIT_MS = seconds(1);

export interface EventAppenderOptions {
  readonly clock: Clock;
  /** Resolves in the next turn of the real event loop. */
  readonly nextTick: () => Promise<void>;
  readonly appendOne: WorkflowStore['append'];
  /** Returns the indexes of the new events, or undefined if each event must be appended alone. */
  readonly appendAll: (key: WorkflowKey, events: readonly QueuedCommand[]) => Promise<ReadonlySet<number> | undefined>;
}

interface EventQueue {
  readonly key: WorkflowKey;
  readonly events: QueuedCommand[];
}

export class EventAppender {
  readonly #options: EventAppenderOptions;
  readonly #queueByWorkflow: Map<string, EventQueue> = new Map();

  constructor(options: EventAppenderOptions) {
    this.#options = options;
  }

  append(...[key, event, times]: Parameters<WorkflowStore['append']>): ReturnType<WorkflowStore['append']> {
    return new Promise((resolve, reject) => {
      const queued = { event, times, resolve, reject };
      const keyText = serializeWorkflowKey(key);
      const queue = this.#queueByWorkflow.get(keyText);
      if (queue === undefined) void this.#drain(keyText, { key, events: [queued] });
      else queue.events.push(queued);
    });
  }

  /** Sends all queued events at once, because the user may end the pool as soon as the store has closed. */
  flush(): void {
    for (const queue of this.#queueByWorkflow.values()) while (queue.events.length > 0) void this.#appendGroup(queue);
  }

  async #drain(keyText: string, queue: EventQueue): Promise<void> {
    const { clock, nextTick } = this.#options;
    this.#queueByWorkflow.set(keyText, queue);
    await nextTick();
    while (queue.events.length > 0) await endsWithin(clock, this.#appendGroup(queue), MAX_WAIT_MS);
    this.#queueByWorkflow.delete(keyText);
  }

  /** Takes the next group from the queue, and settles its calls. */
  async #appendGroup({ key, events }: EventQueue): Promise<void> {
    const group = events.splice(0, nextGroupSize(events));
    let added: ReadonlySet<number> | undefined;
    try {
      // A single event shares a statement with the events of other workflows instead.
      if (group.length > 1) added = await this.#options.appendAll(key, group);
    } catch (error) {
      // After a lost connection, the group may have committed. Any other error may be the fault of a single event.
      if (error instanceof PulseworkError && error.code === 'STORE_UNREACHABLE') {
        for (const { reject } of group) reject(error);
      } else await this.#appendInOrder(key, group);
      return;
    }
    if (added === undefined) await Promise.all(group.map((queued) => this.#appendOne(key, queued)));
    else for (const [index, { resolve }] of group.entries()) resolve(added.has(index) ? 'added' : 'known');
  }

  /** Once an event has failed, the others go at once, so that they do not wait for a locked row one after another. */
  async #appendInOrder(key: WorkflowKey, group: readonly QueuedCommand[]): Promise<void> {
    for (const [index, queued] of group.entries()) {
      if (await this.#appendOne(key, queued)) continue;
      await Promise.all(group.slice(index + 1).map((later) => this.#appendOne(key, later)));
      return;
    }
  }

  /** Settles the event's call. @returns whether it has succeeded */
  async #appendOne(key: WorkflowKey, { event, times, resolve, reject }: QueuedCommand): Promise<boolean> {
    try {
      resolve(await this.#options.appendOne(key, event, times));
      return true;
    } catch (error) {
      reject(error);
      return false;
    }
  }
}

/** A large event goes alone, and a repeated one begins the next group, so that the events around them keep their order. */
function nextGroupSize(events: readonly QueuedCommand[]): number {
  if (events.length === 1) return 1;
  const ids = new Set<string>();
  for (const { event } of events.slice(0, MAX_EVENTS_PER_STATEMENT)) {
    if (ids.has(event.eventId) || !fitsGroup(event)) break;
    ids.add(event.eventId);
  }
  return Math.max(1, ids.size);
}

function fitsGroup(event: QueuedCommand['event']): boolean {
  try {
    return JSON.stringify(event).length <= MAX_GROUPED_CALL_JSON_LENGTH;
  } catch {
    // The event then goes alone, and its sender receives the error.
    return false;
  }
}
