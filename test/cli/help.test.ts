// The help and the command reference, checked for every command.
import type { Command } from 'commander';
import { expect, it } from 'vitest';
import { textOf } from '../architecture/source-files.js';
import { loadCommands } from '../../src/tools/cli/command-loaders.js';
import { runCli } from '../support/fixtures/run-cli.js';

/** Every command that the help lists, by its words after `pulsework`. */
async function listCommands(): Promise<Map<string, Command>> {
  const commands = new Map<string, Command>();
  const collect = (parent: Command, prefix: string): void => {
    for (const command of parent.createHelp().visibleCommands(parent)) {
      commands.set(prefix + command.name(), command);
      collect(command, `${prefix}${command.name()} `);
    }
  };
  let program: Command | undefined;
  await runCli(['--help'], { commands: [...(await loadCommands()), (root) => void (program = root)] });
  collect(program!, '');
  return commands;
}

it('the description of each command begins with a capital and ends with a full stop', async () => {
  const descriptions = [...(await listCommands()).values()].map((command) => command.description());

  expect(descriptions.length).toBeGreaterThan(50);
  expect(descriptions.filter((text) => !/^[A-Z].*\.$/.test(text))).toEqual([]);
});

it('the command reference lists every command', async () => {
  const reference = textOf('docs/reference/cli.md');
  const names = [...(await listCommands())].flatMap(([name, { commands }]) =>
    commands.length > 0 || name.endsWith('help') ? [] : name,
  );

  expect(names).toContain('workflows signal');
  expect(names.filter((name) => !new RegExp(`\`(pulsework )?${name}[ \`]`).test(reference))).toEqual([]);
});
