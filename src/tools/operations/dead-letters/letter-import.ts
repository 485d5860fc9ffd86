// Returns exported letters to their dead letter topics. A letter that is still there is not published again.
import { toError } from '../../../core/base/errors.js';
import { assertValidOptions, option, type OptionTable } from '../../../core/base/option-table.js';
import { MessageCopyPublisher } from '../../../core/client/message-copies.js';
import { jsonCodec } from '../../../core/message/codec.js';
import { parseMessageId } from '../../../core/message/message-id.js';
import { IMPORTED_FROM_PROPERTY } from '../../../core/outcome/dead-letter.js';
import type { BrowsingTransport } from '../../../ports/backlog-browsing.js';
import type { StartPlan } from '../../../handlers/plan/start-checks.js';
import { readJsonRecords, type JsonRecord } from '../json-input.js';
import { InputError } from '../text-lines.js';
import type { CursorDependencies } from './backlog-cursor.js';
import { checkPayloadUnedited, parseExportLine, type ExportedLetter } from './export-format.js';
import { prepareMoveToEndOfTopic } from './moved-letters.js';
import { findQueuesForImport, type DeadLetterQueue } from './queues.js';
import { TopicDirectory } from './topic-directory.js';
import { StoredLetter } from './stored-letter.js';
import { TopicBacklog } from './topic-backlog.js';
import type { DeadLetterImportOptions, DeadLetterImportResult } from './types.js';

const MAX_PENDING_PUBLISHES = 500;
const MAX_PENDING_BYTES = 16 * 1024 * 1024;

interface ImportLine {
  readonly letter: ExportedLetter;
  /** The queue that will retain the letter. */
  readonly queue: DeadLetterQueue;
  /** The queues that may hold it already. */
  readonly queues: readonly [DeadLetterQueue, ...DeadLetterQueue[]];
}

type LetterIdentity = Pick<ExportedLetter, 'id' | 'failedAtMs'>;

/** Another broker may have given the same id to another letter, so a letter's identity includes more. */
class StoredLetterSet {
  readonly #ids: Set<string> = new Set();
  readonly #idAndFailureTimeKeys: Set<string> = new Set();

  /** @param importedId the id in an export, if the letter was imported under another one. */
  add({ id, failedAtMs }: LetterIdentity, importedId: string = id): void {
    this.#ids.add(id);
    for (const each of [id, importedId]) this.#idAndFailureTimeKeys.add(`${each} ${failedAtMs}`);
  }

  has({ id, failedAtMs }: LetterIdentity): boolean {
    return this.#idAndFailureTimeKeys.has(`${id} ${failedAtMs}`);
  }

  hasId(id: string): boolean {
    return this.#ids.has(id);
  }
}

export class LetterImport {
  readonly #startPlan: StartPlan;
  readonly #options: DeadLetterImportOptions;
  readonly #cursorDeps: CursorDependencies;
  readonly #topicDirectory: TopicDirectory;
  readonly #copyPublisher: MessageCopyPublisher;
  readonly #queues: Map<string, readonly DeadLetterQueue[]> = new Map();
  readonly #storedByTopic: Map<string, StoredLetterSet> = new Map();
  /** They stay open, so that no other operation changes a queue during the import. */
  readonly #backlogs: TopicBacklog[] = [];
  readonly #pendingPublishes: Promise<unknown>[] = [];
  #pendingBytes = 0;
  #importedCount = 0;
  #alreadyStoredCount = 0;
  #failure: DeadLetterImportResult['failure'];

  /** @throws ConfigurationError */
  constructor(startPlan: StartPlan, transport: BrowsingTransport, options: DeadLetterImportOptions) {
    assertValidOptions('import', IMPORT_OPTIONS, options);
    const { signal = new AbortController().signal } = options;
    const consumerName = startPlan.context.consumerName('dead-letters');
    this.#startPlan = startPlan;
    this.#options = options;
    this.#cursorDeps = { transport, clock: startPlan.options.clock, signal, consumerName };
    this.#topicDirectory = new TopicDirectory(transport);
    this.#copyPublisher = new MessageCopyPublisher(transport);
  }

  async run(): Promise<DeadLetterImportResult> {
    try {
      for await (const record of readJsonRecords(this.#options.input)) {
        this.#cursorDeps.signal.throwIfAborted();
        if (this.#failure !== undefined) break;
        await this.#import(record);
      }
    } catch (error) {
      this.#failure ??= { error: toError(error), line: error instanceof InputError ? error.line : undefined };
    }
    await Promise.all(this.#pendingPublishes);
    await this.#copyPublisher.close();
    await Promise.allSettled(this.#backlogs.map((backlog) => backlog.close()));
    return { imported: this.#importedCount, existing: this.#alreadyStoredCount, failure: this.#failure };
  }

  async #import({ text, line }: JsonRecord): Promise<void> {
    const { letter, queue, queues } = await this.#parseLine(text, line);
    const { id, failedAtMs, message } = letter;
    const contents = await this.#loadStoredLetters(queues);
    if (contents.has(letter)) return void (this.#alreadyStoredCount += 1);
    const isIdTaken = contents.hasId(id);
    contents.add(letter);
    if (this.#options.dryRun === true) return void (this.#importedCount += 1);
    const copy = isIdTaken
      ? { ...message, properties: { ...message.properties, [IMPORTED_FROM_PROPERTY]: id } }
      : message;
    const move = { id: isIdTaken ? undefined : id, failedAtMs, subscription: queue.subscription };
    const publish = await prepareMoveToEndOfTopic(this.#copyPublisher, queue.topic, copy, move);
    const receipt = publish().then(
      () => (this.#importedCount += 1),
      (error: unknown) => (this.#failure ??= { error: toError(error), line }),
    );
    this.#pendingBytes += message.payload?.length ?? 0;
    this.#pendingPublishes.push(receipt);
    if (this.#pendingPublishes.length < MAX_PENDING_PUBLISHES && this.#pendingBytes < MAX_PENDING_BYTES) return;
    await Promise.all(this.#pendingPublishes.splice(0));
    this.#pendingBytes = 0;
  }

  async #parseLine(text: string, line: number): Promise<ImportLine> {
    try {
      const letter = parseExportLine(text);
      const [first, ...others] = await this.#findQueues(letter);
      const stored = first && toStoredLetter(letter, [first, ...others]);
      if (!first || !stored || (!stored.queue.isKnownDeadLetterTopic && stored.originTopic === undefined)) {
        throw new TypeError(`${letter.topic} is not a dead letter topic; pass the config of its application`);
      }
      if (stored.payloadReader?.codec === jsonCodec) checkPayloadUnedited(letter);
      return { letter, queue: stored.queue, queues: [first, ...others] };
    } catch (error) {
      throw new InputError(line, toError(error).message);
    }
  }

  async #findQueues({ topic, subscription, retainedBy }: ExportedLetter): Promise<readonly DeadLetterQueue[]> {
    const subscriptions = { named: this.#options.subscription, exported: retainedBy, fallback: subscription };
    const key = JSON.stringify([topic, subscriptions]);
    const queues =
      this.#queues.get(key) ?? (await findQueuesForImport(this.#startPlan, this.#topicDirectory, topic, subscriptions));
    this.#queues.set(key, queues);
    return queues;
  }

  async #loadStoredLetters(queues: ImportLine['queues']): Promise<StoredLetterSet> {
    const [{ topic, subscription }] = queues;
    const key = `${topic} ${subscription}`;
    const known = this.#storedByTopic.get(key);
    if (known !== undefined) return known;
    const contents = new StoredLetterSet();
    this.#storedByTopic.set(key, contents);
    if (this.#options.dryRun === true && !(await this.#topicDirectory.has(topic))) return contents;
    const backlog = await TopicBacklog.open(queues, await this.#topicDirectory.partitionsOf(topic), this.#cursorDeps);
    this.#backlogs.push(backlog);
    for (let entry = await backlog.next(); entry !== undefined; entry = await backlog.next()) {
      for (const { letter } of entry.letters) contents.add(letter, letter.message.properties[IMPORTED_FROM_PROPERTY]);
    }
    this.#cursorDeps.signal.throwIfAborted();
    return contents;
  }
}

/** The letter in the queue that it was exported from, or else in its handler's. */
function toStoredLetter(
  { id, retainedBy, failedAtMs, message }: ExportedLetter,
  queues: readonly DeadLetterQueue[],
): StoredLetter | undefined {
  const received = { ...message, id: parseMessageId(id), publishTimeMs: failedAtMs, redeliveryCount: 0, connection: 0 };
  const letters = queues.map((queue) => new StoredLetter(received, queue));
  return (
    letters.find(({ queue }) => queue.subscription === retainedBy) ?? letters.find(({ standing }) => standing === 'own')
  );
}

const IMPORT_OPTIONS = {
  input: option.checkedSeparately({ required: 'a stream of bytes' }),
  subscription: option.nonEmptyString(),
  dryRun: option.boolean(),
  signal: option.checkedSeparately(),
} satisfies OptionTable<DeadLetterImportOptions>;
