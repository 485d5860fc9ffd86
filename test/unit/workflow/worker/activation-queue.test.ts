// How much work a worker keeps before it offers workflows to other workers.
import { expect, it } from 'vitest';
import { ActivationQueue } from '../../../../src/workflow/worker/activation-queue.js';

it.each([
  { history: [], kept: 10 },
  { history: [undefined], kept: 10 },
  { history: [50], kept: 100 },
  { history: [50, 30_000, 50], kept: 10 },
])(
  'a worker offers workflows to other workers once $kept are queued, if its recent executions took $history ms',
  ({ history, kept }) => {
    const queue = new ActivationQueue(100);
    const add = (id: string): void => queue.add(id, { name: 'job', id }, false);
    for (const tookMs of history) {
      add('earlier');
      queue.take()?.release(tookMs);
    }
    let count = 0;
    while (!queue.shouldOfferToOtherWorkers('job')) add(String(count++));

    expect(count).toBe(kept);
  },
);

it('the type with the fewest active workflows goes next, and the first type wins a tie', () => {
  const queue = new ActivationQueue(100);
  for (const [id, name] of Object.entries(['order', 'order', 'order', 'bill', 'bill'])) {
    queue.add(id, { name, id }, false);
  }

  expect(Array.from({ length: 6 }, () => queue.take()?.key.name)).toEqual([
    'order',
    'bill',
    'order',
    'bill',
    'order',
    undefined,
  ]);
});

it.each([false, true])('a slot says whether its workflow was queued for a termination: %s', (terminates) => {
  const queue = new ActivationQueue(1);

  queue.add('a', { name: 'order', id: 'a' }, terminates);

  expect(queue.take()?.isTermination).toBe(terminates);
});
