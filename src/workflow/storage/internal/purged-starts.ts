// For each topic of a workflow type's triggers, the publish time of the newest message whose run has been purged.
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { TRIGGER_TOPIC_SEARCH_ATTRIBUTE } from '../../define/triggers.js';
import { SharedList } from './shared-list.js';
import type { StoreCalls } from '../store-calls.js';

type Entry = readonly [topic: string, newestMs: number];

export type NewestMsByTopic = Map<string, number>;

/** Adds the message that started a run, if there is one. The runs of earlier releases have only their own start time. */
export function addStartOf(starts: NewestMsByTopic, { attributes, triggerMs, createdMs }: WorkflowRecord): void {
  const topic = attributes[TRIGGER_TOPIC_SEARCH_ATTRIBUTE];
  if (topic !== undefined) keepNewest(starts, [topic, triggerMs ?? createdMs]);
}

function keepNewest(starts: NewestMsByTopic, [topic, publishedMs]: Entry): void {
  starts.set(topic, Math.max(publishedMs, starts.get(topic) ?? -Infinity));
}

export class PurgedStarts {
  readonly #list: SharedList<Entry>;

  constructor(calls: StoreCalls, workflow: string) {
    this.#list = new SharedList(calls, 'purgedStarts', workflow);
  }

  async newestMsOn(topic: string): Promise<number> {
    return new Map(await this.#list.read()).get(topic) ?? -Infinity;
  }

  /** @returns false if another worker is writing */
  async add(owner: string, starts: NewestMsByTopic): Promise<boolean> {
    if (starts.size === 0) return true;
    const entries = await this.#list.update(owner, (stored) => {
      const merged = new Map(starts);
      for (const entry of stored) keepNewest(merged, entry);
      return [...merged];
    });
    return entries !== undefined;
  }
}
