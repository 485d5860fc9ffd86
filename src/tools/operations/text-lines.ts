// Reads lines of UTF-8 text, or of UTF-16 with a byte order mark, with any line ending.
import { NOT_TEXT_PROBLEM, declaredEncoding, decodeText, type TextEncoding } from '../../system/text-file.js';

export type ByteSource = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

export class InputError extends Error {
  override readonly name = 'InputError';
  readonly line: number;
  readonly problem: string;

  constructor(line: number, problem: string) {
    super(`line ${line}: ${problem}`);
    this.line = line;
    this.problem = problem;
  }
}

export const MAX_TEXT_LENGTH: number = 128 * 1024 * 1024;

/**
 * @param isLenient whether to return an unreadable line, with NUL in place of everything but ASCII. JSON rejects NUL.
 * @throws InputError after yielding every line before the unreadable one.
 */
export async function* readLines(source: ByteSource, isLenient?: () => boolean): AsyncGenerator<string> {
  const units = new CodeUnitDecoder();
  const decode = (text: string, number: number): string => {
    const decoded = units.decode(text);
    if (decoded === undefined && isLenient?.() !== true) throw notTextError(number);
    return decoded ?? text.replace(/\P{ASCII}/gu, '\0');
  };
  let rest = '';
  let line = 1;
  let endedInReturn = false;
  for await (const chunk of source) {
    const text = units.bytesToCodeUnits(chunk);
    if (text === '') continue;
    const parts: string[] = (endedInReturn ? text.replace(/^\n/, '') : text).split(/\r\n?|\n/);
    endedInReturn = text.endsWith('\r');
    for (const part of parts.slice(0, -1)) {
      yield decode(rest + part, line++);
      rest = '';
    }
    rest += parts.at(-1) ?? '';
    if (rest.length > MAX_TEXT_LENGTH) throw new InputError(line, 'it exceeds 128 MiB; write one value per line');
  }
  yield decode(rest + units.flushLeftoverBytes(line), line);
}

/** Turns bytes into one character per code unit. Lines are validated after splitting, so an error has a line number. */
class CodeUnitDecoder {
  #encoding: TextEncoding | undefined;
  #leftoverBytes: Buffer = Buffer.alloc(0);

  bytesToCodeUnits(chunk: Uint8Array): string {
    const bytes = (this.#leftoverBytes = Buffer.concat([this.#leftoverBytes, chunk]));
    if (this.#encoding === undefined) {
      if (bytes.length < 2) return '';
      this.#encoding = declaredEncoding(bytes);
    }
    const whole = this.#encoding === 'utf-8' ? bytes : bytes.subarray(0, bytes.length - (bytes.length % 2));
    this.#leftoverBytes = bytes.subarray(whole.length);
    if (this.#encoding === 'utf-16be') whole.swap16();
    return whole.toString(this.#encoding === 'utf-8' ? 'latin1' : 'utf16le');
  }

  flushLeftoverBytes(line: number): string {
    if (this.#encoding !== undefined && this.#leftoverBytes.length > 0) throw notTextError(line);
    return this.#leftoverBytes.toString('latin1');
  }

  /** Returns undefined if the line is not text. */
  decode(units: string): string | undefined {
    const isUtf8 = (this.#encoding ?? 'utf-8') === 'utf-8';
    return decodeText(Buffer.from(units, isUtf8 ? 'latin1' : 'utf16le'), isUtf8 ? 'utf-8' : 'utf-16le');
  }
}

function notTextError(line: number): InputError {
  return new InputError(line, `it ${NOT_TEXT_PROBLEM}, without compression`);
}
