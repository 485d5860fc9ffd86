// Decodes and routes entries in the order of arrival. Entries wait here, still compressed, while a codec loads or while the
// receive queue holds too many messages or decompressed bytes.
import { isPromise } from '../../../../core/base/async/is-promise.js';
import type { MessageCrypto } from '../../encryption/message-crypto.js';
import type { EntryPosition } from '../../../../core/message/message-id.js';
import { decodeReceivedEntry, type ReceivedEntry, type DecodedEntry } from './entry-decoder.js';
import { EntryRouter, type EntryRouterDependencies, type EntryAction, type UnfinishedChunks } from './entry-router.js';
import { Fifo } from '../../../../core/base/fifo.js';
import type { CommandBody } from '../../protocol/commands.js';

/** Permits count messages, so without this limit a prefetch of small entries could expand to gigabytes. */
const MAX_DECOMPRESSION_GROWTH_BYTES = 64 * 1024 * 1024;

export interface EntryDecodeQueueDependencies extends Omit<EntryRouterDependencies, 'applyEntryAction'> {
  readonly partition: number;
  readonly maxDecompressedBytes: number;
  readonly encryption?: MessageCrypto | undefined;
  /** Whether the entry predates a full redelivery request, or now belongs to another consumer. */
  readonly isFromStaleDelivery: (message: CommandBody<'MESSAGE'>) => boolean;
  /** If true, entries wait until `onReceiveQueueEmpty`. */
  readonly isReceiveQueueFull: () => boolean;
  /** @param permitsUsed the permits that the entry used, or 0 for an action decided after its arrival. */
  readonly applyEntryAction: (action: EntryAction, permitsUsed: number) => void;
}

const IGNORE_ENTRY_ACTION: EntryAction = { kind: 'ignore' };

export class EntryDecodeQueue {
  readonly #deps: EntryDecodeQueueDependencies;
  readonly #entryRouter: EntryRouter;
  readonly #undecodedEntries = new Fifo<ReceivedEntry>();
  /** The entry whose codec is loading. */
  #entryAwaitingCodec: ReceivedEntry | undefined;
  /** Bytes that decompression added since the receive queue was last empty. */
  #decompressionGrowthBytes = 0;

  constructor(deps: EntryDecodeQueueDependencies) {
    this.#deps = deps;
    this.#entryRouter = new EntryRouter({
      ...deps,
      canReceive: () => this.#undecodedEntries.size === 0 && deps.canReceive(),
      applyEntryAction: (action) => deps.applyEntryAction(action, 0),
    });
  }

  /** @param section a view of the bytes after the command. @param connection the generation of the registration. */
  enqueue(position: EntryPosition, message: CommandBody<'MESSAGE'>, section: Buffer, connection: number): void {
    const { topic, partition, chunkLimits, maxDecompressedBytes, encryption } = this.#deps;
    const redeliveryCount = this.#entryRouter.subtractChecksumRedeliveries(position, message.redeliveryCount ?? 0);
    const maxChunkedMessageBytes = chunkLimits.maxMessageBytes;
    const context = {
      topic,
      partition,
      redeliveryCount,
      connectionGeneration: connection,
      maxDecompressedBytes,
      maxChunkedMessageBytes,
      encryption,
    };
    if (this.#undecodedEntries.size === 0 && this.#canDecode) {
      this.#decode({ position, messageCommand: message, entryBytes: section, context });
    } else {
      this.#undecodedEntries.push({ position, messageCommand: message, entryBytes: Buffer.from(section), context });
    }
  }

  /** The receive queue holds no more messages of this topic. */
  onReceiveQueueEmpty(): void {
    this.#decompressionGrowthBytes = 0;
    // Deferred, because the caller is in the middle of changing the queue.
    if (this.#undecodedEntries.size > 0) queueMicrotask(() => this.#decodeQueued());
  }

  /** The registration is over: the broker sends the waiting entries again. */
  reset(): void {
    this.#undecodedEntries.takeAll();
    this.#entryAwaitingCodec = undefined;
    this.#decompressionGrowthBytes = 0;
    this.discardIncompleteChunks();
  }

  /** Discards incomplete chunked messages. The broker redelivers their chunks to this or another consumer. */
  discardIncompleteChunks(): void {
    this.#entryRouter.discardIncompleteChunks();
  }

  get unfinishedChunks(): UnfinishedChunks {
    return this.#entryRouter.unfinishedChunks;
  }

  /** @throws TransportError NOT_ALLOWED if acknowledging up to `id` would discard an unreadable entry. */
  checkCumulativeAck(id: EntryPosition): void {
    this.#entryRouter.checkCumulativeAck(id);
  }

  get #canDecode(): boolean {
    if (this.#entryAwaitingCodec !== undefined || this.#deps.isReceiveQueueFull()) return false;
    return this.#decompressionGrowthBytes < MAX_DECOMPRESSION_GROWTH_BYTES;
  }

  #decodeQueued(): void {
    while (this.#canDecode) {
      const arrival = this.#undecodedEntries.shift();
      if (arrival === undefined) return;
      this.#decode(arrival);
    }
  }

  #decode(arrival: ReceivedEntry): void {
    const decoded = decodeReceivedEntry(arrival.messageCommand, arrival.entryBytes, arrival.context);
    if (!isPromise(decoded)) return this.#routeDecodedEntry(arrival, decoded);
    this.#entryAwaitingCodec = arrival;
    void decoded.then((entry) => {
      if (this.#entryAwaitingCodec !== arrival) return;
      this.#entryAwaitingCodec = undefined;
      this.#routeDecodedEntry(arrival, entry);
      this.#decodeQueued();
    });
  }

  #routeDecodedEntry(arrival: ReceivedEntry, decoded: DecodedEntry): void {
    const { isFromStaleDelivery, applyEntryAction } = this.#deps;
    const action = isFromStaleDelivery(arrival.messageCommand)
      ? IGNORE_ENTRY_ACTION
      : this.#entryRouter.decideAction(arrival, decoded);
    if (action.kind === 'deliver') {
      let bytes = 0;
      for (const { payload } of action.messages) bytes += payload?.length ?? 0;
      this.#decompressionGrowthBytes += Math.max(0, bytes - arrival.entryBytes.length);
    }
    applyEntryAction(action, decoded.permitsUsed);
  }
}
