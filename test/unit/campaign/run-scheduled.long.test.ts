// `npm run campaigns`: the campaigns accept their scheduled arguments, and a failure does not stop the others.
import { expect, it } from 'vitest';
import { parseArguments } from '../../campaign/arguments.js';
import { CAMPAIGNS } from '../../campaign/catalog.js';
import { selectCells } from '../../campaign/recovery/cells.js';
import { runScheduled } from '../../campaign/run-scheduled.js';
import { PLACES, RECOVERY_QUARTERS, TRAFFIC_QUARTERS, argumentsOf } from '../../campaign/schedule.js';
import { CELLS, cellName } from '../../campaign/traffic/cells.js';

/** Ends as its first argument says. */
const PROGRAM = `
  const name = process.argv[1];
  if (name === 'violates') console.log('  replay: npm run campaign -- violates --runs 1 --seed 8');
  if (name === 'crashes') process.kill(process.pid, 'SIGKILL');
  while (name === 'hangs');
  process.exitCode = { passes: 0, violates: 1, 'lacks-tools': 2 }[name];`;

async function run(names: readonly string[], timeoutMs?: number) {
  const lines: string[] = [];
  const hasPassed = await runScheduled({
    program: ['--eval', PROGRAM],
    argumentLists: names.map((name) => [name, '--seed', '7']),
    timeoutMs,
    report: (line) => lines.push(line),
  });
  return { hasPassed, summary: lines.slice(lines.findIndex((line) => line.includes(' passed, '))) };
}

it('each campaign accepts its scheduled arguments', async () => {
  const campaigns = await Promise.all([...CAMPAIGNS.values()].map((load) => load()));
  const timed = campaigns.filter(({ defaultMinutes }) => defaultMinutes !== undefined).map(({ name }) => name);
  const choicesByName = Object.fromEntries(campaigns.map(({ name, choices = {} }) => [name, choices]));

  for (const args of PLACES.flatMap((place) => argumentsOf(place, 7))) {
    expect(parseArguments(args, [...CAMPAIGNS.keys()], timed, choicesByName)).toMatchObject({ name: args[0], seed: 7 });
  }
});

it.each([
  { campaign: 'traffic', quarters: TRAFFIC_QUARTERS, cells: CELLS.map(cellName) },
  { campaign: 'recovery', quarters: RECOVERY_QUARTERS, cells: selectCells('').map(({ name }) => name) },
])('the quarters of $campaign have similar sizes, and contain each cell once', ({ quarters, cells }) => {
  const selections = quarters.map((filter) => cells.filter((name) => new RegExp(filter).test(name)));

  expect(selections.flat().toSorted()).toEqual(cells.toSorted());
  for (const selection of selections) expect(selection.length / cells.length).toBeGreaterThan(0.18);
});

it('a scheduled run passes if every campaign passes', async () => {
  expect(await run(['passes', 'passes'])).toEqual({
    hasPassed: true,
    summary: [expect.stringContaining('2 passed, 0 failed')],
  });
});

it('a scheduled run continues after failures, and ends with the command that repeats each', async () => {
  expect(await run(['violates', 'crashes', 'lacks-tools', 'passes'])).toEqual({
    hasPassed: false,
    summary: [
      expect.stringContaining('1 passed, 3 failed'),
      'violates failed. Repeat it with:',
      '  npm run campaign -- violates --runs 1 --seed 8',
      'crashes was ended by SIGKILL. Repeat it with:',
      '  npm run campaign -- crashes --seed 7',
      'lacks-tools could not start. Repeat it with:',
      '  npm run campaign -- lacks-tools --seed 7',
    ],
  });
});

it('a scheduled run ends a campaign that blocks its event loop', async () => {
  const { hasPassed, summary } = await run(['hangs'], 100);

  expect(hasPassed).toBe(false);
  expect(summary).toContain('hangs was ended by SIGKILL. Repeat it with:');
});
