// Lists the commands, arguments and flags of `pulsework`, and compares two such lists.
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

/** Maps each command, argument or flag that can make a released script fail to the reason. */
export function commandLineBreaks(
  released: Record<string, string[]>,
  current: Record<string, string[]>,
): Map<string, string> {
  const breaks = new Map<string, string>();
  for (const [line, before] of Object.entries(released)) {
    const now = current[line];
    if (now === undefined) {
      breaks.set(line, 'is missing');
      continue;
    }
    // A required argument or flag may become optional.
    const isAccepted = (word: string): boolean =>
      now.includes(word) || now.some((each) => word === `required ${each.replace(/ VALUE$/, '')}`);
    const missing = before.filter((word) => !isAccepted(word));
    const required = now.filter((word) => word.startsWith('required') && !before.includes(word));
    for (const word of missing) breaks.set(`${line} ${word}`, 'is missing');
    for (const word of required) breaks.set(`${line} ${word}`, 'is new');
  }
  return breaks;
}
