// Reads `.env`. Node's own parser silently loses the setting after a tab, a line of spaces or any line that it rejects.
import { statSync } from 'node:fs';
import { readTextFile } from '../system/text-file.js';
import { CliError, EXIT } from './exit-codes.js';

const SPACE_PATTERN = String.raw`[^\S\n]*`;
const QUOTED_VALUE_PATTERN = String.raw`"(?:\\"|[^"])*"|'[^']*'|\x60[^\x60]*\x60`;
const UNQUOTED_VALUE_PATTERN = String.raw`(?![\s"'\x60])[^#\n]*`;
const ASSIGNMENT_PATTERN = String.raw`(?:export[^\S\n]+)?(?<name>[\w.-]+)(?:${SPACE_PATTERN}(?<sign>=|:(?=\s))${SPACE_PATTERN}(?<value>${QUOTED_VALUE_PATTERN}|${UNQUOTED_VALUE_PATTERN})?)?`;
/** A setting, a bare name or nothing, and then an optional comment. A quoted value may span lines. */
const ENV_LINE_PATTERN = new RegExp(
  String.raw`${SPACE_PATTERN}(?:${ASSIGNMENT_PATTERN}${SPACE_PATTERN})?(?:#[^\n]*)?(?:\n|$)`,
  'y',
);

/** Returns no settings if the file does not exist. @throws CliError with the number of the first unreadable line. */
export function readEnvFile(path: string): Record<string, string> {
  if (statSync(path, { throwIfNoEntry: false })?.isFile() !== true) return {};
  const text = readTextFile(path);
  const settings = new Map<string, string>();
  for (let offset = 0; offset < text.length; offset = ENV_LINE_PATTERN.lastIndex) {
    // The line itself may hold a secret.
    const reject = (problem: string): CliError =>
      new CliError(`${path}, line ${text.slice(0, offset).split('\n').length}: ${problem}`, EXIT.usage);
    ENV_LINE_PATTERN.lastIndex = offset;
    const match = ENV_LINE_PATTERN.exec(text);
    const { name, sign, value = '' } = match?.groups ?? {};
    // PowerShell's ">>" appends UTF-16 to a UTF-8 file, which leaves NUL characters.
    const line = match?.[0] ?? text.slice(offset).split('\n', 1).join('');
    if (line.includes('\0') || (match === null ? line : value).includes('\uFFFD'))
      throw reject('it is not UTF-8 or UTF-16 text; save the file as UTF-8');
    if (match === null) throw reject('expected NAME=value with matching quotes, or a comment that starts with #');
    if (name !== undefined && sign !== undefined) settings.set(name, unquote(value));
  }
  return Object.fromEntries(settings);
}

function unquote(value: string): string {
  if (value.startsWith('"')) return value.slice(1, -1).replaceAll('\\n', '\n').replaceAll('\\"', '"');
  return /^['`]/.test(value) ? value.slice(1, -1) : value.trim();
}
