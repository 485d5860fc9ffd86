// Reads `.env` with dotenv, which passes over what it cannot read without a word.
import { readFileSync, statSync } from 'node:fs';
import { declaredEncoding, requireText } from '../../system/text-file.js';

type Settings = Record<string, string>;
type Parse = (text: string) => Settings;

/** An empty line, a comment, or a name without a value. */
const HARMLESS_LINE_PATTERN = /^\s*(export\s+)?[\w.-]*\s*(#|$)/;
const NAME_AND_COLON_PATTERN = /^\s*(export\s+)?[\w.-]+:$/;
/** dotenv takes such a quote for an escaped one, if any later line can close the value. */
const BACKSLASH_AND_QUOTE_PATTERN = /^[^=]*=\s*(['"`]).*\\\1\s*(#.*)?$/;
/** Comments in the syntax of other files. */
const FOREIGN_COMMENT_PATTERN = /^\s*(;|\/\/|::|rem\s)/i;
const OWN_VARIABLE_PATTERN = /(?<![A-Z_])(PULSEWORK_\w+|PULSAR_\w+|DATABASE_URL)/;
const INVISIBLE_CHARACTERS = /\p{Default_Ignorable_Code_Point}/gu;
const PROBE_PREFIX = 'pulsework.line-';

/** Adds the settings of the current folder's `.env` that `env` lacks. @throws like `readEnvFile` */
export async function loadEnvFile(env: NodeJS.ProcessEnv, warn: (message: string) => void): Promise<void> {
  for (const [name, value] of Object.entries(await readEnvFile('.env', warn))) env[name] ??= value;
}

/**
 * Returns no settings if the file does not exist.
 * @param warn receives each ignored line by its number, because the line itself may hold a secret.
 * @throws if the file is damaged, or if a line that cannot be read names one of Pulsework's variables. A command that
 * lacks a setting may act on another environment.
 */
export async function readEnvFile(path: string, warn: (message: string) => void): Promise<Settings> {
  if (statSync(path, { throwIfNoEntry: false })?.isFile() !== true) return {};
  const bytes = readFileSync(path);
  const text = requireText(bytes, path);
  const { parse } = await import('dotenv');
  const lines = text.split('\n');
  const continuesValue = findContinuations(lines, parse);
  for (const [index, line] of lines.entries()) {
    if (continuesValue[index] === true) continue;
    const place = `${path}, line ${index + 1}`;
    if (continuesValue[index + 1] === true && BACKSLASH_AND_QUOTE_PATTERN.test(line)) {
      throw new Error(`${place}: the value would include the next lines; remove the backslash before its last quote`);
    }
    // dotenv takes the line after `Name:` for its value, and so loses that setting, unless a space follows the colon.
    if (NAME_AND_COLON_PATTERN.test(line)) lines[index] = `${line} `;
    else if (isIgnored(line, parse)) {
      // UTF-8 that was appended to a UTF-16 file decodes without an error, but has no ASCII left.
      if (declaredEncoding(bytes) !== 'utf-8' && !/\p{ASCII}/u.test(line)) {
        throw new Error(`${place} has another encoding; write it again, and save the file as UTF-8`);
      }
      const name = findOwnVariable(line);
      if (name !== undefined) {
        const remedy = `type it again as ${name}=value, or start it with # to make it a comment`;
        throw new Error(`${place} names ${name}, but cannot be read; ${remedy}`);
      }
      warn(`${place}: ignored; expected NAME=value, or a comment that starts with #`);
    }
  }
  return parse(lines.join('\n'));
}

/** Tells for each line whether it begins inside a quoted value. dotenv finds no setting that is inserted there. */
function findContinuations(lines: readonly string[], parse: Parse): boolean[] {
  const found = parse(lines.map((line, index) => `\n${PROBE_PREFIX}${index}=1\n${line}`).join('\n'));
  return lines.map((_, index) => !Object.hasOwn(found, `${PROBE_PREFIX}${index}`));
}

function findOwnVariable(line: string): string | undefined {
  const visible = line.replaceAll(INVISIBLE_CHARACTERS, '');
  return FOREIGN_COMMENT_PATTERN.test(visible) ? undefined : OWN_VARIABLE_PATTERN.exec(visible)?.[0];
}

function isIgnored(line: string, parse: Parse): boolean {
  return !HARMLESS_LINE_PATTERN.test(line) && Object.keys(parse(line)).length === 0;
}
