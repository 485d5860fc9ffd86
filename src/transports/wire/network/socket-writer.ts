// Combines the frames of one event loop turn into a single socket write, to save system calls.
import type { Socket } from 'node:net';
import type { Clock } from '../../../ports/clock.js';

/** Flush immediately once this much is buffered. */
const MAX_BUFFERED_BYTES = 128 * 1024;
/** Frames of this size are cheaper to write as separate buffers than to copy. */
const LARGE_FRAME_BYTES = 16 * 1024;

export class SocketWriter {
  readonly #socket: Socket;
  readonly #clock: Clock;
  #frames: Buffer[] = [];
  #bytes = 0;
  #scheduled = false;
  #beforeFlush: (() => void)[] = [];

  constructor(socket: Socket, clock: Clock) {
    this.#socket = socket;
    this.#clock = clock;
  }

  write(frame: Buffer): void {
    this.#frames.push(frame);
    this.#bytes += frame.length;
    if (this.#bytes >= MAX_BUFFERED_BYTES) this.flush();
    else this.#schedule();
  }

  /** Calls `write` at the end of this turn, in time for its frames to join the turn's socket write. */
  atEndOfTurn(write: () => void): void {
    this.#beforeFlush.push(write);
    this.#schedule();
  }

  flush(): void {
    const frames = this.#frames;
    if (frames.length === 0 || this.#socket.destroyed) return;
    this.#frames = [];
    this.#bytes = 0;
    this.#socket.cork();
    let small: Buffer[] = [];
    for (const frame of frames) {
      if (frame.length < LARGE_FRAME_BYTES) {
        small.push(frame);
        continue;
      }
      this.#writeTogether(small);
      small = [];
      this.#socket.write(frame);
    }
    this.#writeTogether(small);
    this.#socket.uncork();
  }

  #schedule(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    this.#clock.nextTurn(() => {
      for (const write of this.#beforeFlush) write();
      this.#beforeFlush = [];
      this.#scheduled = false;
      this.flush();
    });
  }

  #writeTogether(frames: readonly Buffer[]): void {
    const [first] = frames;
    if (first !== undefined) this.#socket.write(frames.length === 1 ? first : Buffer.concat(frames));
  }
}
