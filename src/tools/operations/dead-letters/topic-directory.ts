// Finds out which topics and partitions exist, without creating any.
import { toError } from '../../../core/base/errors.js';
import { groupBy } from '../../../core/base/group-by.js';
import { partitionOf, withoutPartition } from '../../../core/message/topic-name.js';
import type { BrowsingTransport } from '../../../ports/backlog-browsing.js';
import { isDenied, namespaceDeniedError, topicDeniedError } from '../missing-grant.js';

type NamesByTopic = ReadonlyMap<string, readonly string[]>;

/**
 * Lists each namespace once. A role with grants on single topics may not list a namespace, so the directory then asks
 * once about each topic. Every method throws NOT_ALLOWED with the missing grant if the role may do neither.
 */
export class TopicDirectory {
  readonly #transport: BrowsingTransport;
  readonly #isScalableByTopic: Map<string, Promise<boolean>> = new Map();
  readonly #listingByNamespace: Map<string, Promise<NamesByTopic>> = new Map();
  readonly #lookupByTopic: Map<string, Promise<readonly string[] | undefined>> = new Map();

  constructor(transport: BrowsingTransport) {
    this.#transport = transport;
  }

  /** Needs a grant on the namespace. */
  async list(namespace: string): Promise<ReadonlySet<string>> {
    return new Set((await this.#listing(namespace)).keys());
  }

  /** The broker's error if the role may not list the namespace. */
  async listingDenial(namespace: string): Promise<unknown> {
    try {
      await this.#listing(namespace);
      return undefined;
    } catch (error) {
      if (isDenied(error)) return toError(error).cause;
      throw error;
    }
  }

  /** In order. A topic that is not partitioned, or does not exist, is its own only partition. */
  async partitionsOf(topic: string): Promise<readonly string[]> {
    if (topic !== withoutPartition(topic)) return [topic];
    const names = await this.#namesOf(topic);
    const partitions = names.filter((name) => name !== topic).sort((a, b) => partitionOf(a) - partitionOf(b));
    return partitions.length === 0 ? [topic] : partitions;
  }

  async has(topic: string): Promise<boolean> {
    if ((await this.#namesOf(withoutPartition(topic))).length > 0) return true;
    // The broker's list omits scalable topics.
    return this.#isScalableByTopic.getOrInsertComputed(
      topic,
      () => this.#transport.hasScalableTopic?.(topic) ?? Promise.resolve(false),
    );
  }

  /** For a topic that the application does not use, on which `provision` grants nothing. Undefined if the role may not ask. */
  async hasIfAllowed(topic: string): Promise<boolean | undefined> {
    try {
      return await this.has(topic);
    } catch (error) {
      if (isDenied(error)) return undefined;
      throw error;
    }
  }

  /** The topic's entries in the list of its namespace. */
  async #namesOf(topic: string): Promise<readonly string[]> {
    try {
      return (await this.#listing(namespaceOf(topic))).get(topic) ?? [];
    } catch (error) {
      const names = isDenied(error) ? await this.#lookUp(topic) : undefined;
      if (names === undefined) throw error;
      return names;
    }
  }

  #listing(namespace: string): Promise<NamesByTopic> {
    const listing =
      this.#listingByNamespace.get(namespace) ??
      this.#transport.listTopics(namespace).then(
        (names) => groupBy(names, withoutPartition),
        (error: unknown) => {
          throw isDenied(error) ? namespaceDeniedError(namespace, error) : error;
        },
      );
    this.#listingByNamespace.set(namespace, listing);
    return listing;
  }

  #lookUp(topic: string): Promise<readonly string[] | undefined> {
    const lookup =
      this.#lookupByTopic.get(topic) ??
      Promise.resolve(this.#transport.listPartitions?.(topic)).catch((error: unknown) => {
        throw isDenied(error) ? topicDeniedError(topic, error) : error;
      });
    this.#lookupByTopic.set(topic, lookup);
    return lookup;
  }
}

function namespaceOf(topic: string): string {
  return topic.split('/').slice(2, 4).join('/');
}
