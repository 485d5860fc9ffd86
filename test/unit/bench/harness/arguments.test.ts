// The command line of `npm run bench`.
import { expect, it } from 'vitest';
import { parseArguments } from '../../../../bench/harness/arguments.js';

const KNOWN = ['runtime', 'held', 'broker'];

it('the bench command runs all benchmarks when none is named', () => {
  expect(parseArguments([], KNOWN)).toEqual({ names: KNOWN, json: false });
});

it('the bench command runs the named benchmarks once each, in their defined order', () => {
  expect(parseArguments(['held', 'runtime', 'held'], KNOWN).names).toEqual(['runtime', 'held']);
});

it('the bench command selects a group of benchmarks by its prefix', () => {
  const known = ['worker/batched/1ms', 'worker/share', 'workers'];
  expect(parseArguments(['worker'], known).names).toEqual(['worker/batched/1ms', 'worker/share']);
  expect(parseArguments(['worker/batched'], known).names).toEqual(['worker/batched/1ms']);
});

it('the bench command accepts --json in any position', () => {
  expect(parseArguments(['--json', 'held'], KNOWN)).toEqual({ names: ['held'], json: true });
});

it('the bench command runs all benchmarks when --json is the only argument', () => {
  expect(parseArguments(['--json'], KNOWN)).toEqual({ names: KNOWN, json: true });
});

it('the bench command reports all unknown arguments and lists the known benchmarks', () => {
  expect(() => parseArguments(['runtme', 'held', '--jsn'], KNOWN)).toThrow(
    'unknown: "runtme", "--jsn"; benchmarks are runtime, held, broker; the only option is --json',
  );
});
