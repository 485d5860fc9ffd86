// Splits JSON or NDJSON input into records, keeping the exact text and the line number of each.
import { parse } from 'lossless-json';
import { toError } from '../../core/base/errors.js';
import { parseLossless } from '../../schemas/lossless-json-codec.js';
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
export function describeJsonSyntaxError(text: string): string | undefined {
  if (isJson(text)) return undefined;
  try {
    // Unlike JSON.parse, this parser always reports a position.
    parse(text, null, { onDuplicateKey: () => null });
  } catch (error) {
    const [, reason, position] = /^(.*) at position (\d+)$/s.exec(toError(error).message) ?? [];
    const lines = text.slice(0, Number(position)).split('\n');
    const place = `line ${lines.length}, column ${(lines.at(-1) ?? '').length + 1}`;
    if (reason !== undefined) {
      return `${place}: ${reason.replace(/'[^']{8,}'/, '"…"').slice(0, 100)}${syntaxErrorHint(text)}`;
    }
  }
  return 'it cannot be parsed';
}

/** Parses one value. A fraction becomes a `RawJsonNumber`, and a large integer a bigint. @throws SyntaxError */
export function parseJsonInput(text: string): unknown {
  const problem = describeJsonSyntaxError(text);
  if (problem !== undefined) throw new SyntaxError(problem);
  return parseLossless(text, true);
}

/** Reads a whole text file. @throws InputError */
export async function readAllText(source: ByteSource): Promise<string> {
  const lines = await Array.fromAsync(readLines(source));
  return lines.join('\n');
}

/**
 * Each record starts on a new line and may span several.
 * @param split whether input that is a JSON array has one record per element.
 * @param skip how many records to leave out at the start. They may be invalid.
 * @throws InputError at the first invalid record.
 */
export async function* readJsonRecords(source: ByteSource, split = true, skip = 0): AsyncGenerator<JsonRecord> {
  const scanner = new JsonRecordSplitter(split, skip);
  let buffered: JsonRecord[] = [];
  for await (const line of readLines(source, () => scanner.recordsToSkip > 0)) {
    const records = scanner.scanLine(line);
    // An array on one line may turn out to be the first record of NDJSON.
    if (scanner.topLevelArrayState === 'closed') buffered = buffered.concat(records);
    else for (const record of records) yield validateRecord(record);
  }
  while (scanner.isInSkippedRecord) for (const record of scanner.finishRecord()) yield validateRecord(record);
  scanner.assertInputComplete();
  for (const record of buffered) yield validateRecord(record);
}

/** Finds only the boundaries of records. `JSON.parse` checks their content. */
class JsonRecordSplitter {
  topLevelArrayState: 'possible' | 'open' | 'closed' | 'none';
  /** How many records are still to be left out. */
  recordsToSkip: number;
  #lineNumber = 0;
  #bracketDepth = 0;
  #recordText = '';
  #recordStartLine = 0;
  #recordIndentWidth = 0;
  #hasArrayElements = false;

  constructor(split: boolean, skip: number) {
    this.topLevelArrayState = split ? 'possible' : 'none';
    this.recordsToSkip = skip;
  }

  /** Whether the open record is one to leave out, and not an element of an array. */
  get isInSkippedRecord(): boolean {
    return this.recordsToSkip > 0 && this.topLevelArrayState === 'none' && this.#recordText !== '';
  }

  scanLine(given: string): JsonRecord[] {
    this.#lineNumber += 1;
    let line = given;
    if (line.trim() !== '' && this.topLevelArrayState === 'possible') {
      this.topLevelArrayState = line.trimStart().startsWith('[') ? 'open' : 'none';
      if (this.topLevelArrayState === 'open') line = line.trimStart().slice(1);
    }
    const records: JsonRecord[] = [];
    const rest = this.topLevelArrayState === 'closed' ? line : this.#scanElements(line, records);
    if (this.topLevelArrayState === 'closed' && rest.trim() !== '') {
      throw new InputError(
        this.#lineNumber,
        'text follows the JSON array; if each array is one message, pass --no-split',
      );
    }
    this.#appendToRecord(`${rest}\n`);
    const isComplete = this.#bracketDepth <= 0 || this.#recordText.length > MAX_TEXT_LENGTH;
    return this.topLevelArrayState === 'none' && isComplete && this.#recordText !== '' ? this.finishRecord() : records;
  }

  assertInputComplete(): void {
    if (this.#recordText === '' && this.topLevelArrayState !== 'open') return;
    const line = this.#recordText === '' ? this.#lineNumber : this.#recordStartLine;
    throw new InputError(line, 'invalid JSON: a closing bracket or quote is missing');
  }

  /**
   * Ends the open record. A skipped record that lacks a closing bracket has swallowed the records after it. They start
   * at the next line that is indented no further than the skipped record.
   */
  finishRecord(): JsonRecord[] {
    const text = this.#recordText.trimEnd();
    const line = this.#recordStartLine;
    const lines = this.isInSkippedRecord && !isJson(text) ? this.#recordText.split('\n').slice(1, -1) : [];
    this.#recordText = '';
    this.#bracketDepth = 0;
    if (this.recordsToSkip === 0) return [{ text, line }];
    this.recordsToSkip -= 1;
    const next = lines.findIndex(
      (later) => /^\s*[^\s}\]]/.test(later) && later.search(/\S/) <= this.#recordIndentWidth,
    );
    if (next === -1) return [];
    this.#lineNumber = line + next;
    return lines.slice(next).flatMap((later) => this.scanLine(later));
  }

  /** Tracks nesting and collects the array elements that end on this line. @returns the rest of the line. */
  #scanElements(line: string, records: JsonRecord[]): string {
    let from = 0;
    for (let at = 0; at < line.length && this.topLevelArrayState !== 'closed'; at++) {
      const char = line.charAt(at);
      if (char === '"') at = closingQuoteIndex(line, at);
      else if (this.topLevelArrayState === 'open' && this.#bracketDepth === 0 && ',]'.includes(char)) {
        this.#appendToRecord(line.slice(from, at));
        from = at + 1;
        this.#hasArrayElements ||= char === ',' || this.#recordText !== '';
        if (this.#hasArrayElements) records.push(...this.finishRecord());
        if (char === ']') this.topLevelArrayState = 'closed';
      } else if ('{['.includes(char)) this.#bracketDepth += 1;
      else if ('}]'.includes(char)) this.#bracketDepth -= 1;
    }
    return line.slice(from);
  }

  #appendToRecord(part: string): void {
    if (this.#recordText === '') {
      this.#recordStartLine = this.#lineNumber;
      this.#recordIndentWidth = part.search(/\S/);
    }
    this.#recordText += this.#recordText === '' ? part.trimStart() : part;
    if (this.#recordText.length > MAX_TEXT_LENGTH && !this.isInSkippedRecord) this.assertInputComplete();
  }
}

function closingQuoteIndex(line: string, opening: number): number {
  let at = opening + 1;
  while (at < line.length && line[at] !== '"') at += line[at] === '\\' ? 2 : 1;
  return at;
}

/** A regular expression would search again from every quote inside a string that is not closed. */
function blankStringLiterals(text: string): string {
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

function syntaxErrorHint(text: string): string {
  const outsideStrings = blankStringLiterals(text);
  return SYNTAX_ERROR_HINTS.find(([pattern]) => pattern.test(outsideStrings))?.[1] ?? '';
}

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
    throw new InputError(line + linesBefore, `invalid JSON: ${reason}${syntaxErrorHint(text)}`);
  }
}
