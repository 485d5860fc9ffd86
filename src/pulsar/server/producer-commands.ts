// Connects producers and publishes their entries.
import { notSupported, producerFenced } from '../broker/base/broker-errors.js';
import type { ProducerHandle } from '../broker/clients/producer-handle.js';
import type { AccessMode } from '../../core/message/access-mode.js';
import type { MessageId } from '../../core/message/message-id.js';
import { SERVER_ERROR_NUMBERS } from '../client/network/server-errors.js';
import type { CommandBody } from '../client/protocol/commands.js';
import { decodeEntry, encodeCommand, type Entry } from '../client/protocol/frames.js';
import { WireFormatError } from '../client/protocol/wire-format-error.js';
import { toEntryContent } from './entry-conversion.js';
import { errorFields } from './error-responses.js';
import { registerSchema } from './schema-commands.js';
import type { CommandHandlers, Session } from './session.js';
import { transactionKeyOf } from './transaction-commands.js';

/** Indexed by the protocol's ProducerAccessMode. */
const ACCESS_MODES: readonly AccessMode[] = ['shared', 'exclusive', 'wait-for-exclusive', 'exclusive-with-fencing'];
/** InvalidTxnStatus. Clients would resend after it, so SEND_ERROR reports NotAllowedError instead. */
const INVALID_TXN_STATUS_CODE = 21;

export function producerCommands(session: Session): CommandHandlers {
  const producers = new Map<number, ServerSideProducer>();
  session.onClose(() => producers.forEach((producer) => producer.close()));
  return {
    PRODUCER: (request) => {
      producers.get(request.producerId)?.close();
      const producer = new ServerSideProducer(session, request);
      producers.set(request.producerId, producer);
      return producer.sendProducerSuccess();
    },
    SEND: (send, section) => {
      const producer = producers.get(send.producerId);
      if (producer === undefined) throw new WireFormatError(`SEND names the unknown producer ${send.producerId}`);
      producer.send(send, section);
    },
    CLOSE_PRODUCER: async ({ producerId, requestId }) => {
      const producer = producers.get(producerId);
      await producer?.responseChain;
      producer?.close();
      if (producers.get(producerId) === producer) producers.delete(producerId);
      session.send('SUCCESS', { requestId });
    },
  };
}

class ServerSideProducer {
  /** Resolves when every SEND so far has its response. Clients require responses in the order of their sends. */
  responseChain: Promise<void> = Promise.resolve();
  readonly #session: Session;
  readonly #request: CommandBody<'PRODUCER'>;
  readonly #handle: ProducerHandle;
  readonly #schemaVersion: Uint8Array;
  /** Keeps later entries behind an entry that waits for the topic to join its transaction. */
  #transactionJoinChain: Promise<unknown> = Promise.resolve();
  #isClosed: boolean = false;

  constructor(session: Session, request: CommandBody<'PRODUCER'>) {
    const { broker, topicEpochs } = session;
    const { producerAccessMode = 0, topicEpoch = Infinity, initialSubscriptionName = '' } = request;
    const topic = broker.fullName(request.topic);
    const accessMode = ACCESS_MODES[producerAccessMode];
    if (accessMode === undefined) throw notSupported(`unknown producer access mode ${producerAccessMode}`);
    if (topicEpoch < (topicEpochs.get(topic) ?? 0)) throw producerFenced(`a newer producer has taken over "${topic}"`);
    this.#session = session;
    this.#request = request;
    this.#schemaVersion = registerSchema(broker, topic, request.schema);
    if (initialSubscriptionName !== '') broker.createSubscription(topic, initialSubscriptionName);
    const producerName = request.producerName === '' ? undefined : request.producerName;
    this.#handle = broker.producer({ topic, producerName, accessMode }, () => this.#disconnect());
  }

  /** Responds to PRODUCER. A producer that waits for exclusive access gets two responses. */
  async sendProducerSuccess(): Promise<void> {
    const { requestId, producerAccessMode = 0 } = this.#request;
    const { topic, producerName, lastSequenceId, isAttached } = this.#handle;
    const { topicEpochs } = this.#session;
    const success = { requestId, producerName, lastSequenceId, schemaVersion: this.#schemaVersion };
    if (!isAttached) this.#session.send('PRODUCER_SUCCESS', { ...success, producerReady: false });
    await this.#handle.admitted();
    if (this.#schemaVersion.length > 0) await this.#whenSchemaStored();
    const topicEpoch =
      producerAccessMode === 0 ? undefined : (this.#request.topicEpoch ?? (topicEpochs.get(topic) ?? -1) + 1);
    if (topicEpoch !== undefined) topicEpochs.set(topic, topicEpoch);
    // A producer with the same name may have published during the wait.
    success.lastSequenceId = this.#handle.lastSequenceId;
    this.#session.send('PRODUCER_SUCCESS', { ...success, topicEpoch, producerReady: true });
  }

  async #whenSchemaStored(): Promise<void> {
    try {
      await this.#session.broker.written();
    } catch (error) {
      this.close();
      throw error;
    }
  }

  send(send: CommandBody<'SEND'>, section: Buffer): void {
    // The broker does not notify a fenced producer. The client finds out when it reconnects.
    if (!this.#handle.isAttached) return this.#disconnect();
    const transaction = transactionKeyOf(send);
    if (transaction !== undefined && !this.#handle.hasJoined(transaction)) {
      // The publish repeats a failed join and reports its error.
      this.#transactionJoinChain = this.#transactionJoinChain
        .then(() => this.#handle.join(transaction))
        .catch(() => undefined);
    }
    const response = this.#transactionJoinChain.then(() => this.#publishAndEncodeResponse(send, section));
    this.responseChain = Promise.all([response, this.responseChain]).then(
      ([frame]) => (this.#isClosed ? undefined : this.#session.write(frame)),
      (error: unknown) => this.#session.fail(error),
    );
  }

  close(): void {
    this.#isClosed = true;
    this.#handle.close();
  }

  /** Asks the client to reconnect, after the receipts of the entries that were stored. */
  #disconnect(): void {
    this.responseChain = this.responseChain
      .then(() => {
        if (this.#isClosed) return;
        this.close();
        this.#session.send('CLOSE_PRODUCER', { producerId: this.#request.producerId, requestId: -1 });
      })
      .catch((error: unknown) => this.#session.fail(error));
  }

  async #publishAndEncodeResponse(send: CommandBody<'SEND'>, section: Buffer): Promise<Buffer> {
    const { producerId, sequenceId, highestSequenceId = 0 } = send;
    // Pulsar names a rejected batch by its highest sequence id, except in a checksum error.
    const failure = (error: number, message: string, id = Math.max(sequenceId, highestSequenceId)): Buffer =>
      encodeCommand('SEND_ERROR', { producerId, sequenceId: id, error, message });
    const entry = decodeEntry(section);
    if ('reason' in entry) return failure(SERVER_ERROR_NUMBERS.checksum, entry.reason, sequenceId);
    try {
      const { ledgerId, entryId } = await this.#publish(entry, section, transactionKeyOf(send));
      const messageId = { ledgerId, entryId };
      return encodeCommand('SEND_RECEIPT', { producerId, sequenceId, highestSequenceId, messageId });
    } catch (cause) {
      const { error, message } = errorFields(cause);
      return failure(error === INVALID_TXN_STATUS_CODE ? SERVER_ERROR_NUMBERS.notAllowed : error, message);
    }
  }

  async #publish(entry: Entry, section: Buffer, transaction: string | undefined): Promise<MessageId> {
    const { sequenceId, highestSequenceId = 0 } = entry.metadata;
    const content = toEntryContent(entry, section, this.#session.broker.schemas.versions(this.#handle.topic));
    if ('message' in content) return this.#handle.publish(content.message, sequenceId, content.chunk, transaction);
    // A key-based batch carries only its highest id, as its sequence id.
    const highest = Math.max(sequenceId, highestSequenceId);
    const [first] = await this.#handle.publishBatch(content.batch, sequenceId, transaction, highest);
    return first as MessageId;
  }
}
