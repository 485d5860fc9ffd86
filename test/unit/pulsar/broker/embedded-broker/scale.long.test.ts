// The embedded broker's cost per operation grows at most logarithmically, up to 10,000 messages. `npm run campaign --
// broker-scale` checks a million.
import { describe, expect, it } from 'vitest';
import { runProgram } from '../../../../support/process/run-node.js';
import { excessiveGrowth, type OldWorkCosts } from '../../../../campaign/broker-scale/old-work-growth.js';
import { SCALE_OPERATIONS } from '../../../../campaign/broker-scale/scale-operations.js';
import { fasterThanLog, type OperationSteps } from '../../../../campaign/broker-scale/step-growth.js';

const MANY_MS = 120_000;
const BYTES_PER_MESSAGE = 300;

describe('the embedded broker with many messages', () => {
  it(
    'takes at most logarithmically more steps per operation as the backlog grows',
    async () => {
      const { stdout, stderr } = await runProgram('test/campaign/broker-scale/scale-program.ts', {
        args: ['1000', '10000'],
      });
      expect(stderr).toBe('');
      const operations = JSON.parse(stdout) as OperationSteps[];
      expect(operations.map(({ name }) => name)).toEqual(SCALE_OPERATIONS.map(({ name }) => name));
      expect(operations.flatMap(fasterThanLog)).toEqual([]);
    },
    MANY_MS,
  );

  it(
    `stores a backlog message in less than ${BYTES_PER_MESSAGE} bytes beyond its payload`,
    async () => {
      const { stdout } = await runProgram('test/campaign/broker-scale/memory-program.ts', { args: ['50000'] });
      const bytes = Object.values(JSON.parse(stdout) as Record<string, number>);
      expect(bytes).toHaveLength(2);
      for (const each of bytes) expect(each).toBeLessThan(BYTES_PER_MESSAGE);
    },
    MANY_MS,
  );

  it(
    'spends memory, disk and steps only on the work that waits for an old message or transaction',
    async () => {
      const { stdout, stderr } = await runProgram('test/campaign/broker-scale/old-work-program.ts', { args: ['250'] });
      expect(stderr).toBe('');
      const costs = JSON.parse(stdout) as OldWorkCosts[];
      expect(costs).toHaveLength(3);
      expect(costs.flatMap(excessiveGrowth)).toEqual([]);
    },
    MANY_MS,
  );
});

describe('the check of how broker work grows with the backlog', () => {
  const grown = (...steps: number[]): string[] =>
    fasterThanLog({ name: 'x', per: 'call', sizes: [1_000, 10_000, 100_000], steps });

  it('reports nothing if the steps per broker operation grow logarithmically with the backlog', () => {
    expect(grown(30, 40, 50)).toEqual([]);
  });

  it('reports a broker operation whose step count grows faster than logarithmically or is zero', () => {
    expect(grown(30, 60, 50)).toEqual(['x: 60.0 steps per call at 10000 messages, 30.0 at 1000']);
    expect(grown(0, 0, 0)).toEqual(['x: no steps were counted at 1000 messages']);
  });
});
