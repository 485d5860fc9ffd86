// `pulsework dead-letters`.
import type { Command } from 'commander';
import type { Cli } from '../cli.js';
import { addChangeCommands } from '../dead-letters/change-commands.js';
import { addFileCommands } from '../dead-letters/file-commands.js';
import { addReadCommands } from '../dead-letters/read-commands.js';

export function addDeadLettersCommand(program: Command, cli: Cli): void {
  const group = cli.addCommand(program, 'dead-letters', {
    description: 'Inspect, redrive and purge dead letters.',
    examples: ['pulsework dead-letters groups', 'pulsework dead-letters redrive --handler Billing.charge'],
    hasConfigOption: false,
    connectsToBroker: false,
    hasJsonOption: false,
  });
  addReadCommands(group, cli);
  addFileCommands(group, cli);
  addChangeCommands(group, cli);
}
