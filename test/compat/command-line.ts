// Lists the commands, arguments and flags of `pulsework`.
import type { Command } from 'commander';

/** Maps each command line, such as `pulsework tail`, to its arguments, flags and flag values. */
export function commandLines(command: Command, line = command.name()): Record<string, string[]> {
  const accepted = [
    ...command.registeredArguments.map(
      ({ required, variadic }, at) => `${required ? 'required ' : ''}argument ${at + 1}${variadic ? '...' : ''}`,
    ),
    ...command.options.flatMap(({ short, long, required, mandatory, argChoices = [] }) => [
      ...[short, long].filter((flag) => flag !== undefined).map((flag) => (required ? `${flag} VALUE` : flag)),
      ...argChoices.map((choice) => `${long} ${choice}`),
      ...(mandatory ? [`required ${long}`] : []),
    ]),
  ];
  return Object.assign(
    { [line]: accepted },
    ...command.commands.map((child) => commandLines(child, `${line} ${child.name()}`)),
  ) as Record<string, string[]>;
}
