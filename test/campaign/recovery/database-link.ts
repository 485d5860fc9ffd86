// One connection between `pg` and a real PostgreSQL. Requests go out at once, and answers arrive after a virtual delay.
import { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import type { Clock } from '../../../src/index.js';

/** The server sends this notice when a commit waits for the disk. */
export const COMMIT_NOTICE = 'durable commit';
const HEADER_BYTES = 5;
const SYNC_MESSAGE = Buffer.from('S\0\0\0\x04');

export interface LinkOptions {
  readonly clock: Clock;
  readonly delayMs: (hasCommitted: boolean) => number;
  readonly isDown: () => boolean;
  readonly shouldReset: (request: Buffer) => boolean;
  readonly onRequest: () => void;
  readonly onBusyChange: (link: DatabaseLink, isBusy: boolean) => void;
}

export class DatabaseLink extends Duplex {
  /** The id of the server's process, or 0 during the login. */
  pid = 0;
  readonly #options: LinkOptions;
  readonly #server = new Socket().setNoDelay();
  #unparsed: Buffer = Buffer.alloc(0);
  #answer: Buffer[] = [];
  #openRequests = 0;
  #lastArrivalMs = 0;
  #hasCommitted = false;
  #isListening = false;
  #isPolling = false;

  constructor(options: LinkOptions) {
    super({ allowHalfOpen: false });
    this.#options = options;
  }

  setNoDelay(): void {}
  ref(): void {}
  unref(): void {}

  connect(port: number, host: string): void {
    const { clock, delayMs, isDown } = this.#options;
    if (isDown()) return void clock.setTimer(delayMs(false), () => this.fail('ECONNREFUSED'));
    this.#countRequests(1);
    this.#server
      .connect(port, host, () => this.emit('connect'))
      .on('data', (chunk: Buffer) => this.#parse(chunk))
      .on('error', (error) => this.destroy(error))
      .on('close', () => this.destroy().#countRequests(-this.#openRequests));
  }

  fail(code: 'ECONNREFUSED' | 'ECONNRESET'): void {
    this.destroy(Object.assign(new Error(`simulated ${code}`), { code }));
  }

  /** The server sends pending notifications before its next answer, so they cannot fall behind the virtual time. */
  pollNotifications(): void {
    if (!this.#isListening || this.#openRequests > 0 || !this.writable) return;
    this.#isPolling = true;
    this.#countRequests(1);
    this.#server.write(SYNC_MESSAGE);
  }

  override _read(): void {}

  /** `pg` writes one message in each chunk. The server ends its answer to each Query and Sync with ReadyForQuery. */
  override _writev(chunks: { chunk: Buffer }[], done: () => void): void {
    const messages = chunks.map(({ chunk }) => chunk);
    const request = Buffer.concat(messages);
    if (this.#options.shouldReset(request)) return this.fail('ECONNRESET');
    this.#countRequests(messages.filter((message) => 'QS'.includes(typeOf(message))).length);
    this.#options.onRequest();
    this.#server.write(request);
    done();
  }

  override _final(): void {
    this.destroy();
  }

  /** The link stays busy until the server has ended the session and released its locks. */
  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    if (this.#server.pending) {
      this.#server.destroy();
    } else {
      this.#countRequests(1);
      this.#server.end();
    }
    done(error);
  }

  #countRequests(change: number): void {
    this.#openRequests += change;
    this.#options.onBusyChange(this, this.#openRequests > 0);
  }

  #parse(chunk: Buffer): void {
    let bytes = this.#unparsed.length > 0 ? Buffer.concat([this.#unparsed, chunk]) : chunk;
    while (bytes.length >= HEADER_BYTES) {
      const length = bytes.readUInt32BE(1) + 1;
      if (length > bytes.length) break;
      this.#receive(bytes.subarray(0, length));
      bytes = bytes.subarray(length);
    }
    this.#unparsed = bytes;
  }

  #receive(message: Buffer): void {
    const type = typeOf(message);
    if (type === 'K') this.pid = message.readInt32BE(HEADER_BYTES);
    if (type === 'C') this.#isListening ||= message.includes('LISTEN');
    if (type === 'Z') this.#countRequests(-1);

    if (this.pid === 0) this.push(message);
    else if (type === 'Z' && this.#isPolling) this.#isPolling = false;
    else if (type === 'N' && message.includes(COMMIT_NOTICE)) this.#hasCommitted = true;
    else this.#answer.push(message);

    if (this.#answer.length > 0 && (type === 'Z' || this.#openRequests === 0)) this.#deliverLater();
  }

  #deliverLater(): void {
    const { clock, delayMs } = this.#options;
    const answer = Buffer.concat(this.#answer);
    this.#lastArrivalMs = Math.max(this.#lastArrivalMs, clock.elapsedMs() + delayMs(this.#hasCommitted));
    this.#answer = [];
    this.#hasCommitted = false;
    clock.setTimer(this.#lastArrivalMs - clock.elapsedMs(), () => {
      if (!this.destroyed) this.push(answer);
    });
  }
}

function typeOf(message: Buffer): string {
  return String.fromCharCode(message[0]!);
}
