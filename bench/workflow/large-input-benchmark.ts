// What a worker spends on parsing a large input, and on comparing the result with the stored value. V8 compiles that
// code according to the first objects that it sees, so an input with one field is compared with one that has two.
import { z } from 'zod';
import { parseOnce } from '../../src/workflow/values/parsed-values.js';
import { Stopwatch } from '../harness/stopwatch.js';
import type { Benchmark, Measurement, Variant } from '../harness/variant.js';

const INPUTS_PER_ROUND = 100;
const MAX_DEOPTIMIZATIONS = 20;
const TWO_FIELDS = 'an input with two fields';

const Line = z.object({ account: z.string(), cents: z.number(), memo: z.string() });
const Statement = z.object({ month: z.string().optional(), lines: z.array(Line) });
const lines = Array.from({ length: 1_500 }, (_, at) => ({ account: `DE${at}`, cents: 7 * at, memo: `invoice ${at}` }));

export const largeInputBenchmark: Benchmark = {
  name: 'large-input',
  processes: 3,
  rounds: 3,
  variants: [
    variant(TWO_FIELDS, { month: '2025-03', lines }),
    { ...variant('an input with one field', { lines }), baseline: TWO_FIELDS },
  ],
};

function variant(name: string, input: z.infer<typeof Statement>): Variant {
  const measure = (): Promise<Measurement> => measureParsing(JSON.stringify(input));
  return { name, warmUpRounds: 1, maxDeoptimizations: MAX_DEOPTIMIZATIONS, measure };
}

async function measureParsing(storedJson: string): Promise<Measurement> {
  const stopwatch = new Stopwatch();
  for (let count = 0; count < INPUTS_PER_ROUND; count++) {
    const result = await parseOnce(Statement, JSON.parse(storedJson));
    if ('problem' in result) throw new Error(result.problem);
  }
  return stopwatch.perMessage(INPUTS_PER_ROUND);
}
