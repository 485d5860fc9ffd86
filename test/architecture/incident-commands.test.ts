// Operators paste from the incident pages, so a command that changes something stands in a block, is valid, and has
// a drill.
import { basename } from 'node:path';
import { expect, it } from 'vitest';
import { coverageProblems, isReadOnly } from '../campaign/incidents/dangerous-sections.js';
import { DRILLS_BY_PAGE } from '../campaign/incidents/incident-pages.js';
import { Section } from '../campaign/incidents/page.js';
import { commandsBySection } from '../stories/support/runbook-commands.js';
import { runCli } from '../support/fixtures/run-cli.js';
import { codeSpans, manualPages } from './markdown.js';
import { textOf } from './source-files.js';

/** The guides to dead letters and to tenants have the incidents of their subjects. */
const PAGES = manualPages.filter((path) =>
  /^docs\/guides\/(incidents\/|handlers\/(dead-letters|tenants)\.md)/.test(path),
);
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
  const commands = PAGES.flatMap((page) => codeSpans(textOf(page))).filter((code) =>
    /^(npx )?(pulsework|pulsar-admin|psql) /.test(code),
  );
  const changing = commands.filter((command) => !isReadOnly(command));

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

it('every dangerous section of the incident pages has a drill', () => {
  const problems = Object.entries(DRILLS_BY_PAGE).flatMap(([page, drills]) => coverageProblems(page, drills));

  expect(Object.keys(DRILLS_BY_PAGE).toSorted()).toEqual(PAGES.map((page) => basename(page, '.md')).toSorted());
  expect(problems).toEqual([]);
});

it.for([
  { name: 'a command that changes something', text: '```sh\npulsework pause index\n```', isListed: true },
  { name: 'such a command in a numbered step', text: '1. Run:\n\n   ```sh\n   psql -f a.sql\n   ```', isListed: true },
  { name: 'such a command after another', text: '```sh\npulsework status && pulsework pause a\n```', isListed: true },
  { name: 'advice to terminate', text: 'Terminate the run.', isListed: true },
  { name: 'a command that only reads', text: '```sh\npulsework status\n```', isListed: false },
  { name: 'a link to a procedure', text: 'Then [redrive the letters](other.md).', isListed: false },
  { name: 'a procedure that says it is untested', text: 'Promote the replica. This is untested.', isListed: false },
])('a new section with $name needs a drill: $isListed', ({ text, isListed }) => {
  const problems = coverageProblems('page', { drills: [] }, [new Section('page', 'New', text)]);

  expect(problems).toEqual(isListed ? ['"New" in page.md has no drill'] : []);
});

it('a section with a command that changes something cannot be listed as having no procedure', () => {
  const section = new Section('page', 'New', '```sh\npulsework skip index A-1\n```');

  expect(coverageProblems('page', { drills: [], withoutProcedure: { New: 'It is short.' } }, [section])).toEqual([
    '"New" in page.md has a command that changes something, so it needs a drill',
  ]);
});
