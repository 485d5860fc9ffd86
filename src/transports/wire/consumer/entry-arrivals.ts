// Decodes and judges entries in the order of arrival. Entries wait here, still compressed, while a codec loads or while the
// receive queue holds too many decompressed bytes.
import type { MessageCrypto } from '../encryption/message-crypto.js';
import type { EntryPosition } from '../../../core/message/message-id.js';
import { decodeArrival, type Arrival, type DecodedEntry } from './entry-decoder.js';
import { EntryIntake, type EntryIntakeParts, type Verdict } from './entry-intake.js';
import { Fifo } from '../producer/fifo.js';
import type { CommandBody } from '../protocol/commands.js';

/** Permits count messages, so without this limit a prefetch of small entries could expand to gigabytes. */
const MAX_QUEUED_EXPANSION_BYTES = 64 * 1024 * 1024;

export interface EntryArrivalsParts extends Omit<EntryIntakeParts, 'onVerdict'> {
  readonly partition: number;
  readonly maxDecompressedBytes: number;
  readonly encryption?: MessageCrypto | undefined;
  /** Whether the entry predates a full redelivery request, or now belongs to another consumer. */
  readonly isStale: (message: CommandBody<'MESSAGE'>) => boolean;
  /** @param permitsUsed the permits that the entry used, or 0 for a verdict reached after its arrival. */
  readonly onVerdict: (verdict: Verdict, permitsUsed: number) => void;
}

const IGNORE: Verdict = { kind: 'ignore' };

export class EntryArrivals {
  readonly #parts: EntryArrivalsParts;
  readonly #intake: EntryIntake;
  readonly #waiting = new Fifo<Arrival>();
  /** The entry whose codec is loading. */
  #loading: Arrival | undefined;
  /** Bytes that decompression added since the receive queue was last empty. */
  #expansion = 0;

  constructor(parts: EntryArrivalsParts) {
    this.#parts = parts;
    this.#intake = new EntryIntake({
      ...parts,
      canReceive: () => this.#waiting.size === 0 && parts.canReceive(),
      onVerdict: (verdict) => parts.onVerdict(verdict, 0),
    });
  }

  /** @param section a view of the bytes after the command. @param connection the generation of the registration. */
  take(position: EntryPosition, message: CommandBody<'MESSAGE'>, section: Buffer, connection: number): void {
    const { topic, partition, chunkLimits, maxDecompressedBytes, encryption } = this.#parts;
    const redeliveryCount = this.#intake.redeliveryCount(position, message.redeliveryCount ?? 0);
    const maxChunkedMessageBytes = chunkLimits.maxMessageBytes;
    const context = {
      topic,
      partition,
      redeliveryCount,
      connection,
      maxDecompressedBytes,
      maxChunkedMessageBytes,
      encryption,
    };
    if (this.#waiting.size === 0 && this.#mayDecode) this.#decode({ position, message, section, context });
    else this.#waiting.push({ position, message, section: Buffer.from(section), context });
  }

  /** The receive queue holds no more messages of this topic. */
  queueEmptied(): void {
    this.#expansion = 0;
    // Deferred, because the caller is in the middle of changing the queue.
    if (this.#waiting.size > 0) queueMicrotask(() => this.#decodeWaiting());
  }

  /** The registration is over: the broker sends the waiting entries again. */
  reset(): void {
    this.#waiting.takeAll();
    this.#loading = undefined;
    this.#expansion = 0;
    this.forgetIncomplete();
  }

  /** Discards incomplete chunked messages. The broker redelivers their chunks to this or another consumer. */
  forgetIncomplete(): void {
    this.#intake.forgetIncomplete();
  }

  /** @throws TransportError NOT_ALLOWED if acknowledging up to `id` would discard an unreadable entry. */
  checkCumulative(id: EntryPosition): void {
    this.#intake.checkCumulative(id);
  }

  get #mayDecode(): boolean {
    return this.#loading === undefined && this.#expansion < MAX_QUEUED_EXPANSION_BYTES;
  }

  #decodeWaiting(): void {
    while (this.#mayDecode) {
      const arrival = this.#waiting.shift();
      if (arrival === undefined) return;
      this.#decode(arrival);
    }
  }

  #decode(arrival: Arrival): void {
    const decoded = decodeArrival(arrival.message, arrival.section, arrival.context);
    if (!(decoded instanceof Promise)) return this.#decide(arrival, decoded);
    this.#loading = arrival;
    void decoded.then((entry) => {
      if (this.#loading !== arrival) return;
      this.#loading = undefined;
      this.#decide(arrival, entry);
      this.#decodeWaiting();
    });
  }

  #decide(arrival: Arrival, decoded: DecodedEntry): void {
    const { isStale, onVerdict } = this.#parts;
    const verdict = isStale(arrival.message) ? IGNORE : this.#intake.decide(arrival, decoded);
    if (verdict.kind === 'deliver') {
      let bytes = 0;
      for (const { payload } of verdict.messages) bytes += payload?.length ?? 0;
      this.#expansion += Math.max(0, bytes - arrival.section.length);
    }
    onVerdict(verdict, decoded.permitsUsed);
  }
}
