// The API for inspecting, redriving and purging dead letters.
import { ConfigurationError, PulseworkError } from '../../../core/base/errors.js';
import type { BrowsingTransport } from '../../../ports/backlog-browsing.js';
import { planStart, type StartPlan } from '../../../handlers/plan/start-checks.js';
import { runtimeOptionsOf, type PulseworkConfig } from '../config.js';
import { loadAutoCodec } from '../../../schemas/installed-codec.js';
import { WorkflowHandlers } from '../workflow-handlers.js';
import { formatExportLine } from './export-format.js';
import { LetterImport } from './letter-import.js';
import { LetterGrouper } from './letter-grouper.js';
import { LocalHandlers } from './local-handlers.js';
import { LetterPayloadCodec } from './letter-payload-codec.js';
import { MASKS_FINGERPRINTS, checkQuery } from './query.js';
import { Redrive } from './redrive.js';
import { MessageCopyPublisher } from '../../../core/client/message-copies.js';
import { Scan } from './scan.js';
import type { StoredLetter } from './stored-letter.js';
import { LetterRemovalSweep, type SweepDependencies } from './letter-removal-sweep.js';
import type {
  DeadLetter,
  DeadLetterGroups,
  DeadLetterImportOptions,
  DeadLetterImportResult,
  DeadLetterQuery,
  DeadLetterResult,
  DeadLettersOptions,
  PurgeOptions,
  RedriveOptions,
} from './types.js';

const NOT_A_DEAD_LETTER_TEXT =
  'the message is not a dead letter; set "topic" to a dead letter topic, such as orders-billing-DLQ';

/**
 * The dead letters of an application. Each call streams the letters that exist when it begins, in bounded memory. Only one
 * call at a time can use a dead letter topic. Another waits for 60 s and then fails with CONSUMER_BUSY.
 *
 * A filtered redrive or purge moves some of the remaining letters to the end of their topic, because a broker cannot
 * remember every acknowledgement. A moved letter keeps its id and failure time. A crash during a move can duplicate it.
 * @example
 * const letters = new DeadLetters({ transport, handlers: [chargeOrder] });
 * await letters.redrive({ cause: 'redeliveries-exhausted', ratePerSecond: 50 });
 */
export class DeadLetters {
  readonly #config: PulseworkConfig;
  readonly #startPlan: StartPlan;
  readonly #transport: BrowsingTransport;

  /** Does not connect or start anything. @throws ConfigurationError */
  constructor({ transport, ...config }: DeadLettersOptions) {
    this.#config = config;
    const application = runtimeOptionsOf(config, transport);
    const handlers = [
      ...application.handlers,
      ...new WorkflowHandlers(config.workflows, config.workflowCodec).allHandlers,
    ];
    this.#startPlan = planStart({ ...application, handlers });
    if (!('listTopics' in transport)) {
      throw new ConfigurationError([
        `the ${transport.name} transport cannot browse dead letters; use wire() from pulsework/wire`,
      ]);
    }
    this.#transport = transport as BrowsingTransport;
    this.#transport.noteTopics?.(this.#startPlan.plans.flatMap(({ spec }) => spec.topics));
  }

  /**
   * Yields decoded letters topic by topic, oldest first, and removes none. Leaving the loop releases the topics.
   * @throws the reason of `signal` if it aborts.
   */
  async *list(query: DeadLetterQuery = {}): AsyncGenerator<DeadLetter, void, undefined> {
    for await (const [, letter] of this.#readDecodedLetters(query)) yield letter;
  }

  /**
   * Like `list`, but yields each letter as a line of NDJSON for `import`, with its line break. Payloads are decrypted.
   * @throws PulseworkError PAYLOAD_UNDECODABLE after the last line, if an import could not restore every letter.
   */
  async *export(query: DeadLetterQuery = {}): AsyncGenerator<string, void, undefined> {
    let unreadableCount = 0;
    let example: string | undefined;
    for await (const [stored, letter] of this.#readDecodedLetters(query)) {
      if (stored.message.unreadable !== undefined) {
        unreadableCount += 1;
        example ??= `${letter.id}: ${stored.message.unreadable}`;
      }
      yield `${formatExportLine(stored, letter)}\n`;
    }
    if (example === undefined) return;
    const problem = `an import cannot restore ${unreadableCount} of the exported letters, because they cannot be read (${example})`;
    const remedy = 'for encrypted letters, set "connection.encryptionKeys" and export again before you purge';
    throw new PulseworkError('PAYLOAD_UNDECODABLE', `${problem}; ${remedy}`);
  }

  /**
   * Returns the letters of an export to their dead letter topics, with their ids and failure times, which undoes a purge.
   * It skips letters that are still there, and stops at the first invalid line. Check `failure` in the result.
   * It rejects a line whose `payload` was edited. To change a payload, pass it to `redrive`.
   */
  async import(options: DeadLetterImportOptions): Promise<DeadLetterImportResult> {
    return new LetterImport(this.#startPlan, this.#transport, options).run();
  }

  /** Returns undefined if the letter does not exist, or was redriven or purged. */
  async get(id: string, query: Omit<DeadLetterQuery, 'ids'> = {}): Promise<DeadLetter | undefined> {
    for await (const letter of this.list({ ...query, ids: [id] })) return letter;
    return undefined;
  }

  /**
   * Replaces each id that names no letter, but the original message of letters, with the ids of those letters.
   * @internal
   */
  async resolveIds(ids: readonly string[], query: DeadLetterQuery): Promise<string[]> {
    checkQuery('list', { ...query, ids });
    const letterIdsByOrigin = new Map(ids.map((id): [string, string[]] => [id, []]));
    if (ids.length === 0) return [];
    const { topic, subscription, handler, signal } = query;
    for await (const { id, originId } of this.#readMatchingLetters({ topic, subscription, handler, signal })) {
      letterIdsByOrigin.delete(id);
      letterIdsByOrigin.get(originId)?.push(id);
      if (letterIdsByOrigin.size === 0) break;
    }
    return ids.flatMap((id) => {
      const letterIds = letterIdsByOrigin.get(id) ?? [];
      return letterIds.length > 0 ? letterIds : id;
    });
  }

  /** Counts letters by handler, cause and fingerprint. @throws the reason of `signal` if it aborts. */
  async groups(query: DeadLetterQuery = {}): Promise<DeadLetterGroups> {
    checkQuery('groups', query);
    const grouping = new LetterGrouper({ masksFingerprints: MASKS_FINGERPRINTS in query });
    for await (const letter of this.#readMatchingLetters(query)) grouping.add(letter);
    return grouping.result();
  }

  /**
   * Delivers letters again, with new attempts. A letter is removed only after its replacement is confirmed, so the call can
   * be repeated after an error or a crash. If `signal` aborts, running handlers finish and the result is `interrupted`.
   *
   * The `handler` route starts and closes the telemetry and the plugins that have message hooks, so do not share those
   * instances with a running worker. Call the config's `onStart` and `onStop` yourself. The `source` route skips a letter
   * whose handler no longer reads the topic, and the `retry-topic` route one whose handler has another retry topic now.
   */
  async redrive(options: RedriveOptions = {}): Promise<DeadLetterResult> {
    checkQuery('redrive', options);
    const parts = await this.#createSweepDependencies('redrive', options);
    return new Redrive(
      parts,
      new LocalHandlers(this.#config, this.#transport, parts.scan, options.maxDeliveries),
    ).run();
  }

  /** Removes letters permanently. @throws ConfigurationError without `ids`, a filter that has a value, or `all` */
  async purge(options: PurgeOptions = {}): Promise<DeadLetterResult> {
    checkQuery('purge', options);
    const sweep = new LetterRemovalSweep(
      await this.#createSweepDependencies('purge', options),
      async ({ queue, originTopic }) => {
        // Retry letters record their origin too, but are still waiting to run.
        if (!queue.isKnownDeadLetterTopic && queue.topic.endsWith('-RETRY')) {
          return 'the message is waiting in a retry topic';
        }
        return queue.isKnownDeadLetterTopic || originTopic !== undefined
          ? async () => 'completed'
          : NOT_A_DEAD_LETTER_TEXT;
      },
    );
    return { ...(await sweep.run()), routes: {} };
  }

  async *#readDecodedLetters(query: DeadLetterQuery): AsyncGenerator<[StoredLetter, DeadLetter]> {
    checkQuery('list', query);
    const payloads = new LetterPayloadCodec(this.#transport, await loadAutoCodec());
    for await (const letter of this.#readMatchingLetters(query)) {
      yield [letter, { ...letter.toLetterMetadata(), ...(await payloads.decode(letter)) }];
    }
  }

  async *#readMatchingLetters(query: DeadLetterQuery): AsyncGenerator<StoredLetter> {
    const scan = new Scan(this.#startPlan, this.#transport, query);
    try {
      await scan.open();
      for (const backlog of scan.backlogs) {
        for (let entry = await scan.next(backlog); entry !== undefined; entry = await scan.next(backlog)) {
          for (const { letter } of entry.letters) if (scan.countAndMatch(letter)) yield letter;
        }
      }
      scan.signal.throwIfAborted();
    } finally {
      await scan.close();
    }
  }

  async #createSweepDependencies(
    operation: SweepDependencies['operation'],
    options: RedriveOptions,
  ): Promise<SweepDependencies> {
    return {
      operation,
      options,
      scan: new Scan(this.#startPlan, this.#transport, options),
      payloadCodec: new LetterPayloadCodec(this.#transport, await loadAutoCodec()),
      copyPublisher: new MessageCopyPublisher(this.#transport),
    };
  }
}
