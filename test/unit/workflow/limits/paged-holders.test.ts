// When a limiter moves the holders of its permits from its state into a page.
import { expect, it } from 'vitest';
import { LimiterPages } from '../../../../src/workflow/limits/limiter-pages.js';
import { newLimiterState, settledPermit, type Permit } from '../../../../src/workflow/limits/limiter-state.js';
import { PagedHolders } from '../../../../src/workflow/limits/paged-holders.js';
import { memoryRecords } from '../../../support/workflow/memory-records.js';
import { intakeParts } from '../../../support/workflow/worker-parts.js';

const HOLDERS = 20;

it.each([
  { name: 'has granted nothing', granted: 0, delivered: HOLDERS, paged: HOLDERS },
  { name: 'has admitted as many as hold a permit', granted: 5, delivered: HOLDERS - 5, paged: 0 },
  { name: 'has admitted fewer than hold a permit', granted: 5, delivered: HOLDERS - 6, paged: HOLDERS },
])('a pass that $name moves $paged holders into a page', async ({ granted, delivered, paged }) => {
  const permits = Array.from({ length: HOLDERS + granted }, (_, n): Permit => {
    const permit = settledPermit({ id: `job-${n}`, ticket: 't' }, '');
    return n < HOLDERS ? permit : { ...permit, status: 'granted', begunMs: undefined };
  });
  const state = { ...newLimiterState(0), permits };
  const pages = new LimiterPages('job', intakeParts((await memoryRecords()).records));

  await new PagedHolders(state, pages).reorganize(delivered);

  expect(state.holderPages?.[0]?.count ?? 0).toBe(paged);
  expect(state.permits).toHaveLength(HOLDERS + granted - paged);
});
