// Users have the released commands in their scripts, so flags are never removed and nothing new is required.
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { Cli } from '../../src/cli/cli.js';
import { loadCommands } from '../../src/cli/command-loaders.js';
import { createProgram } from '../../src/cli/main.js';
import { commandLines } from './command-line.js';
import { RELEASES, releaseFile } from './stored-data.js';

it.each(RELEASES.slice(1))(
  'the CLI accepts every command, argument and flag of release %s, and adds no required one',
  async (release) => {
    const file = releaseFile(release, 'command-line.json');
    const released = JSON.parse(readFileSync(file, 'utf8')) as Record<string, string[]>;
    const current = commandLines(createProgram(new Cli(process as never), await loadCommands()));

    const breaks = Object.entries(released).flatMap(([line, before]) => {
      const now = current[line];
      if (now === undefined) return [`${line} is missing`];
      // A required argument or flag may become optional.
      const isAccepted = (word: string) =>
        now.includes(word) || now.some((each) => word === `required ${each.replace(/ VALUE$/, '')}`);
      return [
        ...before.filter((word) => !isAccepted(word)).map((word) => `${line}: ${word} is missing`),
        ...now
          .filter((word) => word.startsWith('required') && !before.includes(word))
          .map((word) => `${line}: ${word}`),
      ];
    });

    expect(breaks).toEqual([]);
  },
);
