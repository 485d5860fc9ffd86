// All terminal output. Control characters are escaped and credentials are masked here, so commands need not do either.
import type { Writable } from 'node:stream';
import { toJson } from '../operations/json-text.js';
import { systemClock } from '../../system/system-clock.js';
import type { ProcessHost } from './host.js';
import { escapeText } from '../operations/escape-text.js';

const SECRET_ENV_NAME_PATTERN = /^(PULSAR_\w*(TOKEN|SECRET|PASSPHRASE)|PULSEWORK_DASHBOARD_TOKEN|PGPASSWORD)$/;
const URL_PASSWORD = /(:\/\/[^\s/:@"\\]{0,256}):[^\s/"\\]{1,1024}@/g;
/** Masking a shorter value would garble unrelated text. */
const MIN_SECRET_LENGTH = 10;
const PROGRESS_INTERVAL_MS = 100;
const CLEAR_LINE = '\r\u001b[K';

export class Output {
  readonly #host: ProcessHost;
  readonly #secrets: readonly string[];
  #lastProgressMs = 0;
  #isProgressVisible = false;

  constructor(host: ProcessHost) {
    this.#host = host;
    this.#secrets = Object.entries(host.env)
      .map(([name, value = '']) => (SECRET_ENV_NAME_PATTERN.test(name) ? value.trim() : ''))
      .filter((value) => value.length >= MIN_SECRET_LENGTH);
  }

  /** Prints one line of the result. Line breaks in `text` are escaped. */
  printLine(text = ''): void {
    this.#write(this.#host.stdout, this.#maskAndEscape(text));
  }

  /** Prints text that has several lines, such as a stack trace. */
  printMultiline(text: string): void {
    for (const line of linesOf(text)) this.printLine(line);
  }

  /** Prints a value as one line of JSON. Nothing is masked, because programs read it as data. */
  printJson(value: unknown): void {
    this.#write(this.#host.stdout, escapeText(toJson(value)));
  }

  printTable(header: readonly string[], rows: readonly (readonly (string | number | undefined)[])[]): void {
    const cells = [header, ...rows].map((row) => row.map((cell) => this.#maskAndEscape(String(cell ?? '-'))));
    const widths = header.map((_, at) => cells.reduce((width, row) => Math.max(width, row[at]?.length ?? 0), 0));
    for (const row of cells) {
      const padded = row.map((cell, at) => cell.padEnd(widths[at] ?? 0));
      this.#write(this.#host.stdout, padded.join('  ').trimEnd());
    }
  }

  /** Prints one line with a hint or a warning on standard error. Line breaks in `text` are escaped. */
  printToStderr(text: string): void {
    this.#write(this.#host.stderr, this.#maskAndEscape(text));
  }

  /** Prints an error that can have several lines, such as a list of problems. Each id in it must be quoted as JSON. */
  printMultilineToStderr(text: string): void {
    for (const line of linesOf(text)) this.printToStderr(line);
  }

  /** Updates the status line if standard error is a terminal. The next output erases it. */
  showProgress(text: string): void {
    const { stderr } = this.#host;
    if (stderr.isTTY !== true || systemClock.now() - this.#lastProgressMs < PROGRESS_INTERVAL_MS) return;
    this.#lastProgressMs = systemClock.now();
    this.#isProgressVisible = true;
    stderr.write(CLEAR_LINE + this.#maskAndEscape(text).slice(0, (stderr.columns || 80) - 1));
  }

  clearProgress(): void {
    if (this.#isProgressVisible) this.#host.stderr.write(CLEAR_LINE);
    this.#isProgressVisible = false;
  }

  /** Waits while a slow reader is behind. Await it in loops that print without a limit. */
  async waitForDrain(): Promise<void> {
    const { stdout } = this.#host;
    if (stdout.writableNeedDrain) await new Promise((resolve) => stdout.write('', resolve));
  }

  #maskAndEscape(text: string): string {
    const masked = this.#secrets.reduce((result, secret) => result.replaceAll(secret, '[redacted]'), text);
    return escapeText(masked.replace(URL_PASSWORD, '$1:[redacted]@'));
  }

  #write(stream: Writable, line: string): void {
    this.clearProgress();
    stream.write(`${line}\n`);
  }
}

function linesOf(text: string): string[] {
  return text.replaceAll('\t', '    ').split(/\r?\n/);
}

/** The lines of a stack trace that are outside Node and installed packages. */
export function applicationStackFrames(stack: string): string[] {
  return stack.split('\n').filter((line) => /^\s+at .*:\d/.test(line) && !/node:|node_modules/.test(line));
}
