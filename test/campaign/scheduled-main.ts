// `npm run campaigns -- PLACE [--seed S] [--list]`: runs the campaigns of one place in the schedule, all on one seed.
import { randomInt } from 'node:crypto';
import { Argument, Command, InvalidArgumentError } from 'commander';
import { campaignCommand } from './campaign.js';
import { runScheduled } from './run-scheduled.js';
import { PLACES, WEEKLY_TIMEOUT_MS, argumentsOf, type Place } from './schedule.js';

interface Options {
  readonly seed?: number;
  readonly list?: boolean;
}

function parseSeed(text: string): number {
  if (!/^\d{1,15}$/.test(text)) throw new InvalidArgumentError('It must be a whole number of 0 or more.');
  return Number(text);
}

/** Far above the fixed seeds of the tests, and small enough for the campaigns' arithmetic to stay exact. */
function newSeed(): number {
  return randomInt(100_000, 1_000_000);
}

async function runPlace(place: Place, { seed = newSeed(), list = false }: Options): Promise<void> {
  const argumentLists = argumentsOf(place, seed);
  if (list) {
    for (const args of argumentLists) console.log(campaignCommand(args));
    return;
  }

  const seedLine = `Seed ${seed}: npm run campaigns -- ${place} --seed ${seed}`;
  console.log(seedLine);
  const hasPassed = await runScheduled({
    program: ['--import', 'tsx', 'test/campaign/main.ts'],
    argumentLists,
    timeoutMs: place === 'weekly' ? WEEKLY_TIMEOUT_MS : undefined,
    report: (line) => console.log(line),
  });
  console.log(seedLine);
  process.exitCode = hasPassed ? 0 : 1;
}

await new Command('npm run campaigns --')
  .addArgument(new Argument('<place>', 'a place in test/campaign/schedule.ts').choices(PLACES))
  .option('--seed <S>', 'the first seed of every campaign (default: a new one)', parseSeed)
  .option('--list', 'print the commands without running them')
  .showHelpAfterError()
  .action(runPlace)
  .parseAsync();
