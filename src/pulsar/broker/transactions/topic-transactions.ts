// Opens a topic's transaction buffer on the first transactional publish, and on every later load.
import { toError } from '../../../core/base/errors.js';
import { transactionsDisabled, notSupported } from '../base/broker-errors.js';
import type { Stored } from '../../../ports/broker-store.js';
import { PendingCloses } from './pending-closes.js';
import { TransactionBuffer, type TransactionBufferTopic, type BufferDependencies } from './transaction-buffer.js';
import { notOpenOnTopicError } from './transaction-errors.js';

export class TransactionBuffers {
  readonly mayHaveRecords: (topic: string) => boolean;
  readonly #dependencies: BufferDependencies;
  /** Delays opening a buffer until the previous buffer for that topic name is closed or removed. */
  readonly #pendingCloses: PendingCloses;

  /** @param mayHaveRecords Whether an earlier broker left transaction records for a topic. */
  constructor(dependencies: BufferDependencies, mayHaveRecords: (topic: string) => boolean) {
    this.#dependencies = dependencies;
    this.mayHaveRecords = mayHaveRecords;
    this.#pendingCloses = new PendingCloses((error) => dependencies.report(toError(error)));
  }

  /** @param previous The topic's closed buffer, which may hold outcomes that it could not record. */
  open(topic: TransactionBufferTopic, previous?: TransactionBuffer): TransactionBuffer {
    return new TransactionBuffer(topic, this.#dependencies, this.#pendingCloses.waitFor(topic.name), previous);
  }

  /** @param end Settles when the buffer is closed or its records are removed. */
  closing(topic: string, end: Promise<void>): void {
    this.#pendingCloses.add(topic, end);
  }

  /** Waits for the buffers that are closing. */
  closed(): Promise<void> {
    return this.#pendingCloses.waitForAll();
  }
}

export class TopicTransactions {
  readonly #topic: TransactionBufferTopic;
  readonly #isNonPersistent: boolean;
  readonly #buffers: TransactionBuffers | undefined;
  #buffer: TransactionBuffer | undefined;

  /** @param buffers Undefined if transactions are disabled. */
  constructor(topic: TransactionBufferTopic, isNonPersistent: boolean, buffers: TransactionBuffers | undefined) {
    this.#topic = topic;
    this.#isNonPersistent = isNonPersistent;
    this.#buffers = buffers;
  }

  /** Whether an earlier broker left records for the topic, even if their entries are gone. */
  get mayHaveStoredRecords(): boolean {
    return this.#buffers?.mayHaveRecords(this.#topic.name) === true;
  }

  hasJoined(transaction: string): boolean {
    return this.#buffer?.hasJoined(transaction) === true;
  }

  /**
   * Must be called before a transaction's first message.
   * @throws TransportError TRANSACTION_ENDED; NOT_SUPPORTED on a non-persistent topic; NOT_ALLOWED if transactions are
   * disabled.
   */
  async join(transaction: string): Promise<void> {
    const { name } = this.#topic;
    if (this.#isNonPersistent) throw notSupported(`transactions are not supported on non-persistent topic "${name}"`);
    if (this.#buffers === undefined) throw transactionsDisabled();
    this.#buffer ??= this.#buffers.open(this.#topic);
    await this.#buffer.join(transaction);
  }

  /** @throws TransportError TRANSACTION_ENDED */
  checkJoined(transaction: string): void {
    if (this.#buffer === undefined) throw notOpenOnTopicError(transaction, this.#topic.name);
    this.#buffer.checkJoined(transaction);
  }

  appended(transaction: string, position: number, stored: Stored): void {
    this.#buffer?.appended(transaction, position, stored);
  }

  /** Called on topic activity. Periodically checks for ended transactions whose events were lost. */
  reconcileIfDue(): void {
    this.#buffer?.reconcileIfDue();
  }

  async reconcile(): Promise<void> {
    await this.#buffer?.reconcile();
  }

  trimmed(): void {
    this.#buffer?.trimmed();
  }

  /** Rebuilds the open and aborted transactions from the records after a topic unload. */
  unload(): void {
    const before = this.#buffer;
    if (before !== undefined) this.load(before);
  }

  /** Opens the buffer for a topic that has transactional entries or records. */
  load(before?: TransactionBuffer): void {
    if (this.#buffers === undefined || this.#isNonPersistent) return;
    if (before !== undefined) this.#buffers.closing(this.#topic.name, before.close());
    this.#buffer = this.#buffers.open(this.#topic, before);
    this.#buffer.start();
  }

  /** Called when the topic is deleted. */
  remove(): void {
    const buffer = this.#buffer;
    this.#buffer = undefined;
    if (buffer !== undefined) this.#buffers?.closing(this.#topic.name, buffer.remove());
  }

  async close(): Promise<void> {
    await this.#buffer?.close();
  }
}
