// Every command that changes something is pasted twice, and run by two operators at once.
import { describe, expect, it } from 'vitest';
import { Cli } from '../../src/tools/cli/cli.js';
import { loadCommands } from '../../src/tools/cli/command-loaders.js';
import { createProgram } from '../../src/tools/cli/main.js';
import { commandLines } from '../compat/command-line.js';
import { MESSAGE_CASES } from './repeated-commands/message-cases.js';
import { openShop } from './repeated-commands/shop.js';
import { WORKFLOW_CASES } from './repeated-commands/workflow-cases.js';

const CASES = [...MESSAGE_CASES, ...WORKFLOW_CASES].map((each) => ({
  ...each,
  title: [each.command, each.variant].join(' ').trim(),
}));
const READING_COMMANDS = [
  ...['tail', 'doctor', 'rehearse', 'status', 'find', 'explain', 'retries list', 'outbox list'],
  ...['list', 'groups', 'show', 'export'].map((verb) => `dead-letters ${verb}`),
  ...['list', 'show', 'export', 'stream'].map((verb) => `workflows ${verb}`),
  ...['list', 'show'].map((verb) => `schedules ${verb}`),
];
/** These run until they are stopped. */
const SERVERS = ['dev', 'run', 'dashboard'];
/** `migrate-command.postgres.test.ts` and `provision.pulsar.test.ts` repeat these. */
const ON_REAL_SERVERS = ['migrate', 'provision'];

it('every command of the CLI has a case, unless it changes nothing', async () => {
  const lines = Object.keys(commandLines(createProgram(new Cli(process as never), await loadCommands())));
  const commands = lines
    .filter((line) => !lines.some((other) => other.startsWith(`${line} `)))
    .map((line) => line.replace('pulsework ', ''));

  const known = new Set([...CASES.map(({ command }) => command), ...READING_COMMANDS, ...SERVERS, ...ON_REAL_SERVERS]);

  expect(commands.toSorted()).toEqual([...known].toSorted());
});

describe.each(['in a row', 'at once'])('twice %s', (timing) => {
  it.each(CASES)('$title', async ({ command, prepare, effects }) => {
    const shop = await openShop();
    const { args, config, untilApplied, finish } = await prepare(shop);
    const run = () => shop.run(`${command} ${args}`.trim(), config);

    const first = run();
    if (timing === 'in a row') await first.then(untilApplied);
    const results = await Promise.all([first, run()]);

    const output = results.map(({ stderr }) => stderr).join('\n');
    expect(
      results.map(({ code }) => code),
      output,
    ).toContain(0);
    await finish?.();
    await expect.poll(() => shop.ledger.effects.length).toBeGreaterThanOrEqual(effects.length);
    await shop.letMarkersPass();
    expect(shop.ledger.effects.toSorted()).toEqual(effects.toSorted());
  });
});
