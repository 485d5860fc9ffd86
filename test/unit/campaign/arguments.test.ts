// The command line of `npm run campaign`.
import { describe, expect, it } from 'vitest';
import { helpText, parseArguments } from '../../campaign/arguments.js';
import { replayCommand } from '../../campaign/campaign.js';

const KNOWN = ['wire-cuts', 'kills'];

it("the campaign command defaults to the campaign's own run count and seed 1", () => {
  expect(parseArguments(['kills'], KNOWN)).toEqual({
    kind: 'run',
    name: 'kills',
    runs: undefined,
    seed: 1,
    choices: {},
  });
});

it('the campaign command accepts options before and after the name', () => {
  expect(parseArguments(['--seed', '0', 'kills', '--runs', '3'], KNOWN)).toEqual({
    kind: 'run',
    name: 'kills',
    runs: 3,
    seed: 0,
    choices: {},
  });
});

it('--help takes precedence over other campaign arguments', () => {
  expect(parseArguments(['nothing', '--help'], KNOWN)).toEqual({ kind: 'help' });
});

it('the help lists each campaign with its description and run count', () => {
  const text = helpText([{ name: 'wire-cuts', says: 'cuts wires', defaultRuns: 200 }]);

  expect(text).toContain('  wire-cuts  cuts wires (200 runs)\n');
});

it('the campaign command rejects an unknown name and lists the known ones', () => {
  expect(() => parseArguments(['wirecuts'], KNOWN)).toThrow(
    'unknown campaign "wirecuts"; campaigns are wire-cuts, kills;',
  );
});

it.each([
  [[], 'one campaign must be named, got 0'],
  [['kills', 'wire-cuts'], 'one campaign must be named, got 2'],
  [['kills', '--run', '3'], 'unknown option "--run"'],
  [['kills', '--runs'], '--runs needs a whole number of 1 or more, got null'],
  [['kills', '--runs', '0'], '--runs needs a whole number of 1 or more, got "0"'],
  [['kills', '--seed', '-1'], '--seed needs a whole number of 0 or more, got "-1"'],
  [['kills', '--seed', '1e3'], '--seed needs a whole number of 0 or more, got "1e3"'],
])('the campaign command rejects %j', (args, problem) => {
  expect(() => parseArguments(args, KNOWN)).toThrow(problem);
});

it('the campaign command reports all invalid arguments together', () => {
  expect(() => parseArguments(['--runs', 'many', '--quick'], KNOWN)).toThrow(
    /^--runs needs .*; unknown option "--quick"; one campaign must be named, got 0; campaigns are/,
  );
});

describe("the stress test runner's --minutes option", () => {
  const TIMED = ['kills'];

  it('is accepted by stress tests that run for a set time', () => {
    expect(parseArguments(['kills', '--minutes', '3'], KNOWN, TIMED)).toMatchObject({ name: 'kills', minutes: 3 });
    expect(parseArguments(['kills'], KNOWN, TIMED)).toMatchObject({ minutes: undefined });
  });

  it.each([
    [['wire-cuts', '--minutes', '3'], 'wire-cuts takes no --minutes'],
    [['kills', '--minutes', '0'], '--minutes needs a whole number of 1 or more, got "0"'],
    [['kills', '--minutes', 'half'], '--minutes needs a whole number of 1 or more, got "half"'],
  ])('causes an error in the invalid command line %j', (args, problem) => {
    expect(() => parseArguments(args, KNOWN, TIMED)).toThrow(problem);
  });

  it('appears in the help of stress tests that run for a set time', () => {
    const campaign = { name: 'kills', says: 'kills', defaultRuns: 1, defaultMinutes: 30 };

    expect(helpText([campaign])).toContain('  kills  kills (1 x 30 minutes, --minutes M)\n');
  });
});

describe('command-line options of a single stress test, such as --store,', () => {
  const CHOICES = { kills: { store: ['sqlite', 'postgres'], broker: ['embedded', 'pulsar'] } };

  it('default to their first choice', () => {
    const parsed = parseArguments(['kills', '--store', 'postgres'], KNOWN, [], CHOICES);
    expect(parsed).toMatchObject({ choices: { store: 'postgres', broker: 'embedded' } });
    expect(parseArguments(['wire-cuts'], KNOWN, [], CHOICES)).toMatchObject({ choices: {} });
  });

  it.each([
    [['kills', '--store', 'oracle'], '--store must be one of sqlite, postgres, got "oracle"'],
    [['kills', '--store'], '--store must be one of sqlite, postgres, got ""'],
    [['wire-cuts', '--store', 'sqlite'], 'wire-cuts takes no --store'],
    [['kills', '--shop', 'sqlite'], 'unknown option "--shop"'],
  ])('are rejected if they are unknown, have a wrong value or belong to another test: %j', (args, problem) => {
    expect(() => parseArguments(args, KNOWN, [], CHOICES)).toThrow(problem);
  });

  it('appear in the help, and appear in the command that reproduces a run only if they differ from their default', () => {
    const campaign = { name: 'kills', says: 'kills', defaultRuns: 2, choices: CHOICES.kills };
    expect(helpText([campaign])).toContain('kills (2 runs, --store sqlite|postgres, --broker embedded|pulsar)');
    expect(replayCommand(campaign, 7, undefined, { store: 'postgres', broker: 'embedded' })).toBe(
      'npm run campaign -- kills --runs 1 --seed 7 --store postgres',
    );
  });
});

it('the command that repeats a run quotes a filter for the shell', () => {
  const command = replayCommand({ name: 'traffic', choices: { filter: [] } }, 7, undefined, { filter: '^(a|b)/1$' });

  expect(command).toBe("npm run campaign -- traffic --runs 1 --seed 7 --filter '^(a|b)/1$'");
});
