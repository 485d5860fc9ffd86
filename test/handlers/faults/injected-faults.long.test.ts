// Random broker faults from `broker.inject`. Every message must be handled or dead-lettered, and no backlog may remain.
import { expect, it } from 'vitest';
import { FAULT_SHAPES, runFaultProgram } from '../../campaign/faults/fault-program.js';

it.each(FAULT_SHAPES.map((shape, at) => ({ ...shape, seed: at + 1 })))(
  'injected broker faults lose no messages: $type, ordering $ordering, retry topic $retryTopic',
  async ({ seed, ...shape }) => {
    // One seed may never draw a rare fault.
    const first = await runFaultProgram(seed, shape);
    const second = await runFaultProgram(seed + FAULT_SHAPES.length, shape);
    const missed = ({ counts }: typeof first): string[] =>
      Object.entries(counts).flatMap(([fault, count]) => (count === 0 ? [fault] : []));

    expect([...first.violations, ...second.violations]).toEqual([]);
    expect(missed(first).filter((fault) => missed(second).includes(fault))).toEqual([]);
  },
);
