// How a limiter takes waiters from a queue that has several parts.
import { expect, it } from 'vitest';
import { LimiterPages } from '../../../../src/workflow/limits/limiter-pages.js';
import { newLimiterState, queueOf } from '../../../../src/workflow/limits/limiter-state.js';
import { takeWaiters } from '../../../../src/workflow/limits/waiter-queue.js';
import { memoryRecords } from '../../../support/workflow/memory-records.js';
import { intakeParts } from '../../../support/workflow/worker-parts.js';

const waiter = (id: string) => ({ id, ticket: 't' });

it('waiters leave the pages and the tail in order, until there are enough or none is left', async () => {
  const pages = new LimiterPages('job', intakeParts((await memoryRecords()).records));
  const page = await pages.create([waiter('a'), waiter('b'), waiter('c')]);
  const queue = { ...queueOf(newLimiterState(0), ''), pages: [page], tail: [waiter('d')] };
  const usedPages: string[] = [];

  expect(await takeWaiters(queue, 2, usedPages, pages)).toEqual([waiter('a'), waiter('b')]);
  expect(usedPages).toEqual([]);
  expect(await takeWaiters(queue, 9, usedPages, pages)).toEqual([waiter('c'), waiter('d')]);
  expect(usedPages).toEqual([page]);
});
