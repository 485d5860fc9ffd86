// Writes the options of a replay as the command that an operator can paste into a shell.
import { toDate } from '../../../../core/base/temporal.js';
import type { ReplayOptions } from '../types.js';
import { selectedKeysOf } from './message-selector.js';

const KEY_FLAG = / --key ((?:'[^']*'|\\'|[^' ])+)/g;

export function formatReplayCommand(options: ReplayOptions): string {
  const { handler, since, until, types, again, newest, replace, replayId, from } = options;
  const range = { since: toDate(since).toISOString(), until: toDate(until)?.toISOString() };
  const flags = { handler, ...range, key: selectedKeysOf(options), type: types?.map(String), again, newest, replace };
  return `pulsework replay${formatFlags({ ...flags, 'replay-id': again === true && replayId, from })}`;
}

/** Changes the keys in a command of `formatReplayCommand`. `change` receives each without its quotes. */
export function mapCommandKeys(command: string, change: (key: string) => string): string {
  return command.replaceAll(KEY_FLAG, (_flag, word: string) => formatFlags({ key: change(unquote(word)) }));
}

/** Each flag begins with a space. */
export function formatFlags(flags: Readonly<Record<string, string | readonly string[] | boolean | undefined>>): string {
  const words = Object.entries(flags).flatMap(([name, value = false]) => {
    if (typeof value === 'boolean') return value ? ` --${name}` : [];
    return [value].flat().map((each) => ` --${name} ${quote(each)}`);
  });
  return words.join('');
}

function quote(word: string): string {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;
}

function unquote(word: string): string {
  return word.startsWith("'") ? word.slice(1, -1).replaceAll(`'\\''`, "'") : word;
}
