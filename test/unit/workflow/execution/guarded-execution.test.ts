// The workflow's clock stands still during a turn, so a loop that waits for it must be ended.
import { expect, it } from 'vitest';
import { createCallJudges } from '../../../../src/workflow/define/determinism.js';
import { GuardedExecution } from '../../../../src/workflow/execution/guarded-execution.js';

const LIMIT = 200_000;

it.each([
  { mode: 'block', blocks: [expect.stringMatching(/the clock in a loop \(order\.ts:7\).*flow\.sleep\(\)/) as string] },
  { mode: 'warn', blocks: [] },
] as const)('in $mode mode, a turn gets the time of the system after 200,000 reads', ({ mode, blocks }) => {
  const reasons: string[] = [];
  const host = { turn: 1, nowMs: 5, isInWorkflowCode: true, block: (reason: string) => void reasons.push(reason) };
  const execution = new GuardedExecution(host, { require: () => undefined }, createCallJudges(mode)('order')!);
  const read = (count: number) => new Set(Array.from({ length: count }, () => execution.readClock(() => 'order.ts:7')));

  expect(read(LIMIT)).toEqual(new Set([5]));
  host.turn = 2;
  expect(read(LIMIT)).toEqual(new Set([5]));
  expect(reasons).toEqual([]);

  expect(read(2)).toEqual(new Set([undefined]));
  expect(reasons).toEqual(blocks);
});
