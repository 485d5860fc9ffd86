// The supported commands of Pulsar's binary protocol (5.0). A command's type is also the field number of its body.
import { CONNECTION_COMMANDS } from './connection-commands.js';
import { DEVELOPMENT_COMMANDS } from './development-commands.js';
import type { Decoded } from './message-type.js';
import { NAMESPACE_COMMANDS } from './namespace-commands.js';
import { SCALABLE_COMMAND_DEFINITIONS } from './scalable-commands.js';
import { SCHEMA_COMMANDS } from './schema-commands.js';
import { TOPIC_COMMANDS } from './topic-commands.js';
import { TRANSACTION_COMMANDS } from './transaction-commands.js';

export const COMMANDS = {
  ...CONNECTION_COMMANDS,
  ...TOPIC_COMMANDS,
  ...NAMESPACE_COMMANDS,
  ...SCHEMA_COMMANDS,
  ...SCALABLE_COMMAND_DEFINITIONS,
  ...TRANSACTION_COMMANDS,
  ...DEVELOPMENT_COMMANDS,
} as const;

export type CommandName = keyof typeof COMMANDS;
export type CommandBody<N extends CommandName> = Decoded<(typeof COMMANDS)[N]['body']>;

/** One command with its name: narrow it by `name`. */
export type Command = { readonly [N in CommandName]: { readonly name: N; readonly body: CommandBody<N> } }[CommandName];

const COMMAND_NAMES_BY_NUMBER = new Map<number, CommandName>(
  Object.entries(COMMANDS).map(([name, { number }]) => [number, name as CommandName]),
);

/** Returns undefined for an unknown command from a newer broker. */
export function commandNameOf(number: number): CommandName | undefined {
  return COMMAND_NAMES_BY_NUMBER.get(number);
}
