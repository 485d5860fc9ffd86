// A sample of the `liveness` campaign.
import { expect, it } from 'vitest';
import { violationsOf } from '../../campaign/liveness/liveness-campaign.js';
import { generateProgram } from '../../campaign/liveness/program.js';

it.each(Array.from({ length: 40 }, (_, index) => index + 1))(
  'handlers report every stall and recover once the faults have ended (seed %i)',
  async (seed) => {
    expect(await violationsOf(generateProgram(seed))).toEqual([]);
  },
);
