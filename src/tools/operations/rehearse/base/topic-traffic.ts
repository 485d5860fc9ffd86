// Tells whether a topic is in use. A healthy backlog is empty, so only its recent messages show that.
import type { Inspection } from '../../messages/inspection.js';
import { readRange } from '../../messages/topic-range.js';
import { existingTopics } from './live-subscriptions.js';

export class TopicTraffic {
  /** Where the recent messages begin. */
  readonly sinceMs: number;
  readonly #inspection: Inspection;
  readonly #answers: Map<string, Promise<boolean | undefined>> = new Map();

  constructor(inspection: Inspection, sinceMs: number) {
    this.#inspection = inspection;
    this.sinceMs = sinceMs;
  }

  /** Whether the topic retains a recent message. Undefined if it cannot be read. */
  has(topic: string): Promise<boolean | undefined> {
    return this.#answers.getOrInsertComputed(topic, () => this.#read(topic).catch(() => undefined));
  }

  async #read(topic: string): Promise<boolean> {
    if ((await existingTopics([topic], this.#inspection)).length === 0) return false;
    const range = { sinceMs: this.sinceMs, untilMs: Infinity, isSample: true };
    for (const partition of await this.#inspection.directory.partitionsOf(topic)) {
      for await (const _ of readRange(partition, range, this.#inspection)) return true;
    }
    return false;
  }
}
