// Reassembles chunked messages within memory and time limits, because a crashed producer can leave one incomplete
// forever. An abandoned message is either delivered as unreadable, or logged and left at the broker.
import type { ReceivedMessage } from '../core/message/message.js';
import type { EntryPosition } from '../core/message/message-id.js';
import type { Clock, Timer } from '../ports/clock.js';
import type { Chunk, ChunkLimits } from './chunk.js';
import { ChunkedMessage, type ChunkedAcks } from './chunked-acks.js';
import { comparePositions, samePosition } from '../core/client/entry-order.js';
import { IncompleteMessage, type JoinedChunks } from './incomplete-message.js';
import type { UnreadableEntries } from './unreadable-entries.js';

/** Delivering a message as unreadable is final, so it waits this many expiry periods: its producer may be reconnecting. */
const MAX_EXPIRIES = 5;
/** For the same reason, up to this many incomplete messages are kept while they fit the memory limit. */
const MAX_AWAITED = 1_000;
/** How many times an abandoned message is requested again after its last chunk arrives. */
const MAX_ASKED = 3;
/** How many abandoned messages to remember. Only their entry ids are kept. */
const MAX_GIVEN_UP = 1_000;

export type ChunkVerdict =
  | { readonly kind: 'kept' }
  /** `askedBack` counts redeliveries that the joiner requested, which are not handler failures. */
  | { readonly kind: 'joined'; readonly message: JoinedChunks; readonly askedBack: number }
  /** A duplicate chunk of an acknowledged message. */
  | { readonly kind: 'needless' }
  | { readonly kind: 'ask-back'; readonly entries: readonly EntryPosition[] };

export interface ChunkJoinerParts {
  readonly limits: ChunkLimits;
  readonly acks: ChunkedAcks;
  readonly clock: Clock;
  /** Whether the broker is allowed to deliver. Messages do not expire while it is not. */
  readonly mayArrive: () => boolean;
  readonly unreadable: UnreadableEntries;
  /** Delivers the chunks of an abandoned message as one unreadable message. Without it they stay at the broker. */
  readonly deliver: ((message: ReceivedMessage) => void) | undefined;
  /**
   * Returns entries to the broker on Key_Shared, without counting a failure. A key moves to a new consumer only after
   * the old one releases its entries, so holding these chunks may block the missing ones.
   */
  readonly giveBack?: ((entries: readonly EntryPosition[]) => void) | undefined;
  /** Called with redundant entries that can be acknowledged. */
  readonly needless: (entries: readonly EntryPosition[]) => void;
}

interface GivenUp {
  entries: readonly EntryPosition[];
  asked: number;
}

export class ChunkJoiner {
  readonly #parts: ChunkJoinerParts;
  /** Keyed by `Chunk.key`, least recently updated first. */
  readonly #incomplete = new Map<string, IncompleteMessage>();
  readonly #givenUp = new Map<string, GivenUp>();
  /** How often each incomplete message has expired, oldest first. Only with `deliver`. */
  readonly #expiries = new Map<string, number>();
  #timer: Timer | undefined;

  constructor(parts: ChunkJoinerParts) {
    this.#parts = parts;
  }

  /**
   * @param payload a view, copied if it is kept.
   * @param fields the entry's id, key and properties.
   */
  add(entry: EntryPosition, chunk: Chunk, payload: Uint8Array, fields: ReceivedMessage): ChunkVerdict {
    const known = this.#incomplete.get(chunk.key);
    const elsewhere = known === undefined && chunk.index > 0 ? this.#lateChunk(entry, chunk) : undefined;
    if (elsewhere !== undefined) return elsewhere;
    const nowMs = this.#parts.clock.now();
    const message = known ?? new IncompleteMessage(chunk, fields, nowMs);
    const fits = message.add(entry, chunk, payload);
    message.touchedMs = nowMs;
    this.#incomplete.delete(chunk.key);
    if (!fits || message.isShort) {
      const reason = `its chunks add up to ${fits ? 'less' : 'more'} than the ${chunk.totalBytes} bytes that the producer declared`;
      this.#abandon(chunk.key, message, reason);
      return { kind: 'kept' };
    }
    const joined = message.joined();
    if (joined !== undefined) return this.#complete(chunk.key, joined);
    this.#incomplete.set(chunk.key, message);
    this.#makeRoom();
    this.#watch();
    return { kind: 'kept' };
  }

  /** Call when the broker will redeliver everything, to this or another consumer. */
  reset(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#incomplete.clear();
    this.#expiries.clear();
    for (const [key, { asked }] of this.#givenUp) {
      if (asked === 0) this.#givenUp.delete(key);
      else this.#givenUp.set(key, { entries: [], asked });
    }
  }

  /** Handles a chunk other than the first when its message is not buffered. */
  #lateChunk(entry: EntryPosition, chunk: Chunk): ChunkVerdict | undefined {
    const givenUp = this.#givenUp.get(chunk.key);
    if (givenUp !== undefined && givenUp.entries.length > 0) return this.#addToAbandoned(givenUp, entry, chunk);
    const place = this.#parts.acks.takesMore(chunk.key, chunk.publishTimeMs, [entry]);
    return place === undefined ? undefined : { kind: place === 'now' ? 'needless' : 'kept' };
  }

  /** Once the last chunk arrives, the broker has them all, so a redelivery can complete the message. */
  #addToAbandoned(givenUp: GivenUp, entry: EntryPosition, chunk: Chunk): ChunkVerdict {
    givenUp.entries = union(givenUp.entries, [entry]);
    if (chunk.index < chunk.count - 1 || givenUp.asked >= MAX_ASKED) return { kind: 'kept' };
    givenUp.asked += 1;
    return { kind: 'ask-back', entries: givenUp.entries };
  }

  #complete(key: string, joined: JoinedChunks): ChunkVerdict {
    const { entries = [], asked = 0 } = this.#givenUp.get(key) ?? {};
    this.#givenUp.delete(key);
    const before = entries.filter((entry) => comparePositions(entry, joined.last) < 0);
    const all = union(joined.entries, before);
    this.#expiries.delete(key);
    this.#parts.unreadable.joined(all);
    return { kind: 'joined', message: { ...joined, entries: all }, askedBack: asked };
  }

  #makeRoom(): void {
    const { maxIncomplete } = this.#parts.limits;
    for (const [key, message] of this.#incomplete) {
      if (this.#hasRoom()) return;
      this.#giveUp(key, message, `and more than ${maxIncomplete} messages are incomplete`);
    }
  }

  #hasRoom(): boolean {
    const { limits, deliver } = this.#parts;
    const { size } = this.#incomplete;
    if (size <= limits.maxIncomplete) return true;
    if (deliver === undefined || size > MAX_AWAITED) return false;
    const bytes = [...this.#incomplete.values()].reduce((sum, message) => sum + message.bytes, 0);
    return bytes <= limits.maxIncomplete * limits.maxMessageBytes;
  }

  #watch(): void {
    const { limits, clock } = this.#parts;
    const [oldest] = this.#incomplete.values();
    if (this.#timer !== undefined || oldest === undefined || limits.expireMs === Infinity) return;
    const delayMs = Math.max(0, oldest.touchedMs + limits.expireMs - clock.now());
    this.#timer = clock.setTimer(delayMs, () => this.#expire());
  }

  #expire(): void {
    this.#timer = undefined;
    const { limits, clock, mayArrive } = this.#parts;
    const nowMs = clock.now();
    const counts = mayArrive();
    for (const [key, message] of this.#incomplete) {
      if (!counts) message.touchedMs = nowMs;
      if (message.touchedMs + limits.expireMs > nowMs) continue;
      if (this.#parts.deliver === undefined) {
        this.#giveUp(key, message, `and no more followed within ${limits.expireMs} ms`);
        this.#sendBack(key);
      } else {
        this.#waitLonger(key, message);
      }
    }
    this.#watch();
  }

  #waitLonger(key: string, message: IncompleteMessage): void {
    const { limits, clock, unreadable, giveBack } = this.#parts;
    const expiries = (this.#expiries.get(key) ?? 0) + 1;
    const reason = `and no more followed within ${expiries * limits.expireMs} ms`;
    if (expiries >= MAX_EXPIRIES) return this.#giveUp(key, message, reason);
    this.#incomplete.delete(key);
    if (this.#settleRepeat(key, message)) return;
    this.#expiries.set(key, expiries);
    const [oldest] = this.#expiries.keys();
    if (this.#expiries.size > MAX_AWAITED && oldest !== undefined) this.#expiries.delete(oldest);
    if (expiries === 1) unreadable.overdue(message.position, `${message.progress}, ${reason}`);
    if (giveBack !== undefined) return giveBack(message.entries);
    message.touchedMs = clock.now();
    this.#incomplete.set(key, message);
  }

  /** A producer that was cut off may resend the start of a message that arrived whole. @returns whether this is one. */
  #settleRepeat(key: string, { entries, publishTimeMs }: IncompleteMessage): boolean {
    const place = this.#parts.acks.takesMore(key, publishTimeMs, entries);
    if (place === 'now') this.#parts.needless(entries);
    return place !== undefined;
  }

  #abandon(key: string, message: IncompleteMessage, reason: string): void {
    const { deliver, unreadable, acks } = this.#parts;
    const { position, publishTimeMs, entries } = message;
    if (deliver === undefined) return unreadable.leave(position, reason);
    this.#expiries.delete(key);
    // Under its real key, chunks that arrive later would be discarded as repeats.
    const ownKey = `${key} ${position.ledgerId}:${position.entryId}`;
    acks.joined(new ChunkedMessage({ key: ownKey, publishTimeMs, first: position, last: position }, entries));
    deliver(message.remains(reason));
  }

  #sendBack(key: string): void {
    const givenUp = this.#givenUp.get(key);
    const { giveBack } = this.#parts;
    if (giveBack === undefined || givenUp === undefined) return;
    const { entries } = givenUp;
    givenUp.entries = [];
    giveBack(entries);
  }

  #giveUp(key: string, message: IncompleteMessage, reason: string): void {
    this.#incomplete.delete(key);
    if (this.#settleRepeat(key, message)) return;
    const { entries, progress } = message;
    this.#abandon(key, message, `${progress}, ${reason}`);
    if (this.#parts.deliver !== undefined) return;
    const earlier = this.#givenUp.get(key);
    this.#givenUp.delete(key);
    this.#givenUp.set(key, { entries: union(earlier?.entries ?? [], entries), asked: earlier?.asked ?? 0 });
    const [oldest] = this.#givenUp.keys();
    if (this.#givenUp.size > MAX_GIVEN_UP && oldest !== undefined) this.#givenUp.delete(oldest);
  }
}

function union(some: readonly EntryPosition[], more: readonly EntryPosition[]): readonly EntryPosition[] {
  return [...some, ...more.filter((entry) => !some.some((known) => samePosition(known, entry)))];
}
