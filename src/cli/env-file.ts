// Reads `.env` with dotenv, which passes over what it cannot read without a word.
import { readFileSync, statSync } from 'node:fs';
import { declaredEncoding, requireText } from '../system/text-file.js';

type Settings = Record<string, string>;
type Parse = (text: string) => Settings;

/** An empty line, a comment, or a name without a value. */
const HARMLESS_LINE_PATTERN = /^\s*(export\s+)?[\w.-]*\s*(#|$)/;
const NAME_AND_COLON_PATTERN = /^\s*(export\s+)?[\w.-]+:$/;
const PROBE_NAME = 'pulsework.probe';

/**
 * Returns no settings if the file does not exist.
 * @param warn receives each ignored line by its number, because the line itself may hold a secret.
 * @throws if the file is damaged, because a command that lacks a setting may act on another environment.
 */
export async function readEnvFile(path: string, warn: (message: string) => void): Promise<Settings> {
  if (statSync(path, { throwIfNoEntry: false })?.isFile() !== true) return {};
  const bytes = readFileSync(path);
  const text = requireText(bytes, path);
  const { parse } = await import('dotenv');
  const lines = text.split('\n');
  endEmptyValues(lines, parse);
  for (const [index, line] of lines.entries()) {
    if (!isIgnored(lines, index, parse)) continue;
    const place = `${path}, line ${index + 1}`;
    // UTF-8 that was appended to a UTF-16 file decodes without an error, but has no ASCII left.
    if (declaredEncoding(bytes) !== 'utf-8' && !/\p{ASCII}/u.test(line)) {
      throw new Error(`${place} has another encoding; write it again, and save the file as UTF-8`);
    }
    warn(`${place}: ignored; expected NAME=value, or a comment that starts with #`);
  }
  return parse(lines.join('\n'));
}

/** dotenv takes the line after `Name:` for its value, and so loses that setting, unless a space follows the colon. */
function endEmptyValues(lines: string[], parse: Parse): void {
  for (const [index, line] of lines.entries()) {
    if (!NAME_AND_COLON_PATTERN.test(line)) continue;
    const isInQuotedValue = !(PROBE_NAME in parse(lines.with(index, `${PROBE_NAME}=`).join('\n')));
    if (!isInQuotedValue) lines[index] = `${line} `;
  }
}

/** Whether a line is neither a setting nor a part of a value that spans lines. */
function isIgnored(lines: readonly string[], index: number, parse: Parse): boolean {
  const line = lines[index] ?? '';
  if (HARMLESS_LINE_PATTERN.test(line) || Object.keys(parse(line)).length > 0) return false;
  return JSON.stringify(parse(lines.with(index, '').join('\n'))) === JSON.stringify(parse(lines.join('\n')));
}
