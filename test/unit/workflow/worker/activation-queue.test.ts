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

it('an urgent workflow passes the backlog of its type within a reserve, and is queued only once', () => {
  const queue = new ActivationQueue(1);
  const keyOf = (id: string) => ({ name: 'job', id });
  for (const id of ['active', 'backlog', 'urgent']) queue.add(id, keyOf(id), false);
  const active = queue.take();
  for (const id of ['urgent', 'also urgent']) queue.addUrgent(id, keyOf(id));
  queue.add('also urgent', keyOf('also urgent'), false);

  const urgent = queue.take();
  expect(urgent?.key.id).toBe('urgent');
  expect(queue.take()).toBeUndefined();

  active?.release(1);
  urgent?.release(1);
  const rest: string[] = [];
  for (let slot = queue.take(); slot !== undefined; slot = queue.take()) {
    rest.push(slot.key.id);
    slot.release(1);
  }
  expect(rest).toEqual(['backlog', 'also urgent']);
});

it.each(['before', 'after'])('a termination that is queued %s an urgent wake-up replaces it', (order) => {
  const queue = new ActivationQueue(100);
  const key = { name: 'job', id: 'a' };
  if (order === 'before') queue.add('a', key, true);
  queue.addUrgent('a', key);
  if (order === 'after') queue.add('a', key, true);

  expect([queue.take()?.isTermination, queue.take()]).toEqual([true, undefined]);
});
