// The supported commands of Pulsar's binary protocol (5.0). A command's type is also the field number of its body.
import { COMMANDS_ON_CONNECTION } from './connection-commands.js';
import type { Decoded } from './message-type.js';
import { COMMANDS_ON_NAMESPACE } from './namespace-commands.js';
import { COMMANDS_ON_SCALABLE_TOPIC } from './scalable-commands.js';
import { COMMANDS_ON_SCHEMA } from './schema-commands.js';
import { COMMANDS_ON_TOPIC } from './topic-commands.js';
import { COMMANDS_ON_TRANSACTIONS } from './transaction-commands.js';

export const COMMANDS = {
  ...COMMANDS_ON_CONNECTION,
  ...COMMANDS_ON_TOPIC,
  ...COMMANDS_ON_NAMESPACE,
  ...COMMANDS_ON_SCHEMA,
  ...COMMANDS_ON_SCALABLE_TOPIC,
  ...COMMANDS_ON_TRANSACTIONS,
} as const;

export type CommandName = keyof typeof COMMANDS;
export type CommandBody<N extends CommandName> = Decoded<(typeof COMMANDS)[N]['body']>;

/** One command with its name: narrow it by `name`. */
export type Command = { readonly [N in CommandName]: { readonly name: N; readonly body: CommandBody<N> } }[CommandName];

const BY_NUMBER = new Map<number, CommandName>(
  Object.entries(COMMANDS).map(([name, { number }]) => [number, name as CommandName]),
);

/** Returns undefined for an unknown command from a newer broker. */
export function commandNamed(number: number): CommandName | undefined {
  return BY_NUMBER.get(number);
}
