// Runs one application of option-pairs.long.test.ts in each style as real CLI processes.
import { expect, it } from 'vitest';
import { failuresOf, generateApplications } from '../../campaign/option-pairs/check.js';
import { throughProcesses } from '../../campaign/option-pairs/commands.js';
import { UNSET } from '../../campaign/option-pairs/covering-array.js';

it.each([
  ['function', 1],
  ['decorator', 2],
] as const)(
  'an application in the %s style handles a success, a retry and a dead letter as real CLI processes',
  { timeout: 600_000 },
  async (style, seed) => {
    const sample = generateApplications(style, seed).filter(
      ({ row }) => row['handler.deadLetter'] === UNSET && row['runtime.workflows'] !== UNSET,
    );

    expect(sample).not.toEqual([]);
    expect(await failuresOf(sample.slice(0, 1), throughProcesses)).toEqual([]);
  },
);
