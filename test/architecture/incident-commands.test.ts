// Operators paste from the incident pages, so a command that changes something stands in a block, and is valid.
import { basename } from 'node:path';
import { expect, it } from 'vitest';
import { commandsBySection } from '../stories/support/runbook-commands.js';
import { runCli } from '../support/fixtures/run-cli.js';
import { codeSpans, sectionOf } from './markdown.js';
import { textOf } from './source-files.js';

const PAGES = sectionOf('docs/README.md', 'In an incident').match(/guides\/[\w-]+\.md/g) ?? [];
const READ_ONLY_COMMANDS = [
  /^(npx )?pulsework (doctor|explain|find|init|rehearse|run|status|tail)\b/,
  /^pulsework [\w-]+ (export|groups|list|show)\b/,
  /^pulsar-admin \w+ [\w-]*stats\b/,
];
/** The command prints this after an unknown flag, a missing argument or an invalid value. */
const SYNTAX_ERROR = 'Add --help for options and examples.';

/** The arguments that a shell would pass to `pulsework`. `ID` is set to a number, and other variables to a time. */
function argumentsOf(command: string): string[] {
  const line = /\bpulsework ([^|<>#]+)/.exec(command)?.[1] ?? '';
  const words = line.match(/"[^"]*"|'[^']*'|\S+/g) ?? [];
  return words.map((word) =>
    word
      .replace(/^(["'])(.*)\1$/, '$2')
      .replace(/^\$ID$/, '42')
      .replace(/^\$\w+$/, '2025-03-01T14:00Z'),
  );
}

it('the prose and tables of the incident pages contain only commands that change nothing', () => {
  const commands = PAGES.flatMap((page) => codeSpans(textOf(`docs/${page}`))).filter((code) =>
    /^(npx )?(pulsework|pulsar-admin|psql) /.test(code),
  );
  const changing = commands.filter((command) => !READ_ONLY_COMMANDS.some((pattern) => pattern.test(command)));

  expect(commands).toContain('pulsework status');
  expect(changing).toEqual(['npx pulsework ...']);
});

it('every command in a block of the incident pages has valid arguments', async () => {
  const commands = PAGES.flatMap((page) => commandsBySection(basename(page, '.md')))
    .flatMap(([, section]) => section)
    .filter((command) => /\bpulsework /.test(command));
  const invalid: string[] = [];

  // Without a config or a broker, a valid command stops directly after it has read its arguments.
  for (const command of commands) {
    const { stderr } = await runCli(argumentsOf(command));
    if (stderr.includes(SYNTAX_ERROR)) invalid.push(`${command}: ${stderr}`);
  }

  expect(commands).toContain('pulsework workflows resume checkout A-1');
  expect((await runCli(argumentsOf('pulsework status --unknown'))).stderr).toContain(SYNTAX_ERROR);
  expect(invalid).toEqual([]);
});
