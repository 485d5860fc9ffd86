// Speed is lost to many small additions, and most of them allocate. To find the cause of a failure, sample the job with
// the inspector's `HeapProfiler.startSampling`, and include the collected objects.
import { describe, expect, it } from 'vitest';
import { measureInChild } from '../support/process/allocated-bytes.js';
import type { AllocationJob } from './allocation-jobs.js';

/** Up to about 10% above the highest figure of Node 20, 22 and 24. The embedded broker's allocations are included. */
const MAX_BYTES: Readonly<Record<AllocationJob, number>> = {
  'an acknowledged message': 8_200,
  'a message that publishes another': 16_100,
  'a traced message': 17_400,
  'a workflow of three steps': 272_000,
};

describe('allocated bytes', () => {
  it.for(Object.entries(MAX_BYTES))('%s stays within its budget', async ([job, maxBytes]) => {
    const bytes = await measureInChild('test/architecture/allocation-jobs.ts', [job]);

    expect(bytes).toBeLessThanOrEqual(maxBytes);
    expect(bytes, 'lower the budget, or check that the job still does its work').toBeGreaterThan(maxBytes / 2);
  });
});
