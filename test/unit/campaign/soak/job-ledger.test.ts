// The soak's ledger detects lost messages, wrong outcomes and wrong order.
import { describe, expect, it } from 'vitest';
import { JobLedger, type Job, type JobKind } from '../../../campaign/soak/job-ledger.js';

function job(id: number, kind: JobKind, more: Partial<Job> = {}): Job {
  return { id, kind, takesMs: 0, dueMs: 0, ...more };
}

function ledgerOf(...jobs: Job[]): JobLedger {
  const ledger = new JobLedger();
  for (const each of jobs) ledger.add(each);
  return ledger;
}

describe("the soak test's tracker of lost and reordered jobs (JobLedger)", () => {
  it.each([
    ['plain', 'handled'],
    ['flaky', 'handled'],
    ['deferred', 'handled'],
    ['follow', 'receipt'],
    ['poisoned', 'letter'],
    ['thrown', 'letter'],
  ] as const)('reports no violation when a %s job ends with its expected result, %s', (kind, end) => {
    const ledger = ledgerOf(job(1, kind));
    ledger.ends(job(1, kind), end);

    expect({ open: ledger.open, ended: ledger.ended, violations: ledger.violations() }).toEqual({
      open: 0,
      ended: 1,
      violations: [],
    });
  });

  it('reports a handled job as lost until its outgoing message arrives', () => {
    const ledger = ledgerOf(job(1, 'follow'));
    ledger.ends(job(1, 'follow'), 'handled');

    expect(ledger.violations()).toEqual(['1 messages are lost: follow 1']);
  });

  it('names the first five lost jobs in one violation, and does not report them again', () => {
    const ledger = ledgerOf(...Array.from({ length: 7 }, (_, id) => job(id, 'plain')));

    expect(ledger.violations()).toEqual(['7 messages are lost: plain 0, plain 1, plain 2, plain 3, plain 4']);
    expect(ledger.violations()).toEqual([]);
  });

  it("counts a job's second completion as a repeat, not as a violation", () => {
    const ledger = ledgerOf(job(1, 'plain'));
    ledger.ends(job(1, 'plain'), 'handled');
    ledger.ends(job(1, 'plain'), 'handled');

    expect({ ended: ledger.ended, repeated: ledger.repeated, violations: ledger.violations() }).toEqual({
      ended: 1,
      repeated: 1,
      violations: [],
    });
  });

  it('reports a job that was wrongly dead-lettered', () => {
    const ledger = ledgerOf(job(1, 'plain'));
    ledger.ends(job(1, 'plain'), 'letter');

    expect(ledger.violations()).toEqual(['a plain job ended by a letter', '1 messages are lost: plain 1']);
  });

  it("reports no violation when a key's jobs run in order, even if some run again", () => {
    const ledger = new JobLedger();
    const first = job(1, 'plain', { key: 'k', place: 1 });
    const second = job(2, 'plain', { key: 'k', place: 2 });
    for (const each of [first, first, second, first]) {
      ledger.runs(each);
      ledger.succeeded(each);
    }

    expect(ledger.violations()).toEqual([]);
  });

  it('reports a job that overtakes an earlier one of its key', () => {
    const ledger = new JobLedger();
    ledger.runs(job(2, 'plain', { key: 'k', place: 2 }));

    expect(ledger.violations()).toEqual(['number 2 of key k ran after number 0']);
  });

  it('resolves changed() when a job ends', async () => {
    const ledger = ledgerOf(job(1, 'plain'));
    const changed = ledger.changed();
    ledger.ends(job(1, 'plain'), 'handled');

    await expect(changed).resolves.toBeUndefined();
  });
});
