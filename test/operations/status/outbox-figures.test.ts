// The backlog of an outbox, as the dashboard and `pulsework status` describe it.
import { expect, it } from 'vitest';
import { judgeOutbox } from '../../../src/tools/operations/monitor/outbox-figures.js';

it.each([
  [1, '1 message is waiting'],
  [99_999, '99,999 messages are waiting'],
  [100_000, '100,000+ messages are waiting'],
])('an outbox with a count of %i is described as "%s"', (waiting, text) => {
  const figures = judgeOutbox({ value: { waiting, refused: 0, oldestAgeMs: 60_000 } }, [], String);

  expect(figures?.problem?.cause).toContain(text);
});
