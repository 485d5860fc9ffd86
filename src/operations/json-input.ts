// Splits JSON or NDJSON input into records, keeping the exact text and the line number of each.
import { parse } from 'lossless-json';
import { toError } from '../core/base/errors.js';
import { InputError, MAX_TEXT_LENGTH, readLines, type ByteSource } from './text-lines.js';

export interface JsonRecord {
  /** Valid JSON, as it was written. */
  readonly text: string;
  /** The line on which the record starts. */
  readonly line: number;
}

export function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Says where and why a string is not JSON, or returns undefined. Quotes at most a few characters of it. */
export function jsonProblem(text: string): string | undefined {
  if (isJson(text)) return undefined;
  try {
    // Unlike JSON.parse, this parser always reports a position.
    parse(text, null, { onDuplicateKey: () => null });
  } catch (error) {
    const [, reason, position] = /^(.*) at position (\d+)$/s.exec(toError(error).message) ?? [];
    const lines = text.slice(0, Number(position)).split('\n');
    const place = `line ${lines.length}, column ${(lines.at(-1) ?? '').length + 1}`;
    if (reason !== undefined) return `${place}: ${reason.replace(/'[^']{8,}'/, '"…"').slice(0, 100)}`;
  }
  return 'it cannot be parsed';
}

/** Reads a whole text file. @throws InputError */
export async function decodeText(source: ByteSource): Promise<string> {
  const lines: string[] = [];
  for await (const line of readLines(source)) lines.push(line);
  return lines.join('\n');
}

/**
 * Each record starts on a new line and may span several.
 * @param split whether input that is a JSON array has one record per element.
 * @param skip how many records to leave out at the start. They may be invalid.
 * @throws InputError at the first invalid record.
 */
export async function* readJsonRecords(source: ByteSource, split = true, skip = 0): AsyncGenerator<JsonRecord> {
  const scanner = new Scanner(split, skip);
  let buffered: JsonRecord[] = [];
  for await (const line of readLines(source, () => scanner.recordsToSkip > 0)) {
    const records = scanner.scan(line);
    // An array on one line may turn out to be the first record of NDJSON.
    if (scanner.arrayState === 'closed') buffered = buffered.concat(records);
    else for (const record of records) yield validateRecord(record);
  }
  while (scanner.isSkippingLines) for (const record of scanner.finishRecord()) yield validateRecord(record);
  scanner.end();
  for (const record of buffered) yield validateRecord(record);
}

/** Finds only the boundaries of records. `JSON.parse` checks their content. */
class Scanner {
  arrayState: 'possible' | 'open' | 'closed' | 'none';
  /** How many records are still to be left out. */
  recordsToSkip: number;
  #line = 0;
  #depth = 0;
  #recordText = '';
  #startLine = 0;
  #indent = 0;
  #hasElements = false;

  constructor(split: boolean, skip: number) {
    this.arrayState = split ? 'possible' : 'none';
    this.recordsToSkip = skip;
  }

  /** Whether the open record is one to leave out, and not an element of an array. */
  get isSkippingLines(): boolean {
    return this.recordsToSkip > 0 && this.arrayState === 'none' && this.#recordText !== '';
  }

  scan(given: string): JsonRecord[] {
    this.#line += 1;
    let line = given;
    if (line.trim() !== '' && this.arrayState === 'possible') {
      this.arrayState = line.trimStart().startsWith('[') ? 'open' : 'none';
      if (this.arrayState === 'open') line = line.trimStart().slice(1);
    }
    const records: JsonRecord[] = [];
    const rest = this.arrayState === 'closed' ? line : this.#scanElements(line, records);
    if (this.arrayState === 'closed' && rest.trim() !== '')
      throw new InputError(this.#line, 'text follows the JSON array; if each array is one message, pass --no-split');
    this.#append(`${rest}\n`);
    const isComplete = this.#depth <= 0 || this.#recordText.length > MAX_TEXT_LENGTH;
    return this.arrayState === 'none' && isComplete && this.#recordText !== '' ? this.finishRecord() : records;
  }

  end(): void {
    if (this.#recordText === '' && this.arrayState !== 'open') return;
    const line = this.#recordText === '' ? this.#line : this.#startLine;
    throw new InputError(line, 'invalid JSON: a closing bracket or quote is missing');
  }

  /**
   * Ends the open record. A skipped record that lacks a closing bracket has swallowed the records after it. They start
   * at the next line that is indented no further than the skipped record.
   */
  finishRecord(): JsonRecord[] {
    const [text, line] = [this.#recordText.trimEnd(), this.#startLine];
    const lines = this.isSkippingLines && !isJson(text) ? this.#recordText.split('\n').slice(1, -1) : [];
    [this.#recordText, this.#depth] = ['', 0];
    if (this.recordsToSkip === 0) return [{ text, line }];
    this.recordsToSkip -= 1;
    const next = lines.findIndex((later) => /^\s*[^\s}\]]/.test(later) && later.search(/\S/) <= this.#indent);
    if (next === -1) return [];
    this.#line = line + next;
    return lines.slice(next).flatMap((later) => this.scan(later));
  }

  /** Tracks nesting and collects the array elements that end on this line. @returns the rest of the line. */
  #scanElements(line: string, records: JsonRecord[]): string {
    let from = 0;
    for (let at = 0; at < line.length && this.arrayState !== 'closed'; at++) {
      const char = line.charAt(at);
      if (char === '"') at = closingQuoteIndex(line, at);
      else if (this.arrayState === 'open' && this.#depth === 0 && ',]'.includes(char)) {
        this.#append(line.slice(from, at));
        from = at + 1;
        this.#hasElements ||= char === ',' || this.#recordText !== '';
        if (this.#hasElements) records.push(...this.finishRecord());
        if (char === ']') this.arrayState = 'closed';
      } else if ('{['.includes(char)) this.#depth += 1;
      else if ('}]'.includes(char)) this.#depth -= 1;
    }
    return line.slice(from);
  }

  #append(part: string): void {
    if (this.#recordText === '') [this.#startLine, this.#indent] = [this.#line, part.search(/\S/)];
    this.#recordText += this.#recordText === '' ? part.trimStart() : part;
    if (this.#recordText.length > MAX_TEXT_LENGTH && !this.isSkippingLines) this.end();
  }
}

function closingQuoteIndex(line: string, opening: number): number {
  let at = opening + 1;
  while (at < line.length && line[at] !== '"') at += line[at] === '\\' ? 2 : 1;
  return at;
}

/** A regular expression would search again from every quote inside a string that is not closed. */
function withoutStrings(text: string): string {
  let result = '';
  let from = 0;
  for (let at = text.indexOf('"'); at !== -1; at = text.indexOf('"', from)) {
    result += `${text.slice(from, at)}""`;
    from = closingQuoteIndex(text, at) + 1;
  }
  return result + text.slice(from);
}

/** Common mistakes, matched outside strings. */
const SYNTAX_ERROR_HINTS: readonly (readonly [RegExp, string])[] = [
  [/^```/, '; remove the Markdown fence'],
  [/['“”]/, '; use straight double quotes'],
  [/\/[/*]|#/, '; remove the comment'],
  [/NaN|Infinity/, '; write NaN and Infinity as null or as strings'],
  [/,\s*([}\]]|$)/, '; remove the trailing comma'],
];

function validateRecord(record: JsonRecord): JsonRecord {
  const { text, line } = record;
  if (text === '') throw new InputError(line, 'invalid JSON: the array has an extra comma');
  try {
    JSON.parse(text);
    return record;
  } catch (error) {
    const { message } = toError(error);
    const linesBefore = text.slice(0, Number(/at position (\d+)/.exec(message)?.[1] ?? 0)).split('\n').length - 1;
    // Some messages quote the payload.
    const reason =
      message.replace(/( in JSON)? at position.*|(, )?(\.\.\.)?".*is not valid JSON$/s, '') || 'not a value';
    const outsideStrings = withoutStrings(text);
    const [, hint = ''] = SYNTAX_ERROR_HINTS.find(([pattern]) => pattern.test(outsideStrings)) ?? [];
    throw new InputError(line + linesBefore, `invalid JSON: ${reason}${hint}`);
  }
}
