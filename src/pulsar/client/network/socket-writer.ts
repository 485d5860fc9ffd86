// Combines the frames of one event loop turn into a single socket write, to save system calls.
import type { Socket } from 'node:net';
import type { Clock } from '../../../ports/clock.js';

/** Well below a full producer batch, so that the broker stores one batch while this process fills the next. */
const MAX_BUFFERED_BYTES = 32 * 1024;
/** Frames of this size are cheaper to write as separate buffers than to copy. */
const COALESCE_FRAMES_BELOW_BYTES = 16 * 1024;

const NO_BYTES = Buffer.alloc(0);

export class SocketWriter {
  readonly #socket: Socket;
  readonly #clock: Clock;
  #frames: Buffer[] = [];
  #bufferedBytes = 0;
  #isFlushScheduled = false;
  #beforeFlushCallbacks: (() => void)[] = [];

  constructor(socket: Socket, clock: Clock) {
    this.#socket = socket;
    this.#clock = clock;
  }

  write(frame: Buffer): void {
    this.#frames.push(frame);
    this.#bufferedBytes += frame.length;
    if (this.#bufferedBytes >= MAX_BUFFERED_BYTES) this.flush();
    else this.#scheduleFlush();
  }

  /** Calls `write` at the end of this turn, in time for its frames to join the turn's socket write. */
  runBeforeFlush(write: () => void): void {
    this.#beforeFlushCallbacks.push(write);
    this.#scheduleFlush();
  }

  flush(): void {
    const frames = this.#frames;
    if (frames.length === 0 || this.#socket.destroyed) return;
    this.#frames = [];
    this.#bufferedBytes = 0;
    this.#socket.cork();
    let small: Buffer[] = [];
    for (const frame of frames) {
      if (frame.length < COALESCE_FRAMES_BELOW_BYTES) {
        small.push(frame);
        continue;
      }
      this.#writeCoalesced(small);
      small = [];
      this.#socket.write(frame);
    }
    this.#writeCoalesced(small);
    this.#socket.uncork();
  }

  /** Calls `written` once the operating system has taken all frames so far, or the socket is destroyed. */
  afterWrites(written: () => void): void {
    this.flush();
    if (this.#socket.destroyed || this.#socket.writableLength === 0) written();
    else this.#socket.write(NO_BYTES, () => written());
  }

  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#clock.nextTurn(() => {
      for (const write of this.#beforeFlushCallbacks) write();
      this.#beforeFlushCallbacks = [];
      this.#isFlushScheduled = false;
      this.flush();
    });
  }

  #writeCoalesced(frames: readonly Buffer[]): void {
    const [first] = frames;
    if (first !== undefined) this.#socket.write(frames.length === 1 ? first : Buffer.concat(frames));
  }
}
