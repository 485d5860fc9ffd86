// The recent past that a worker's status report shows for a handler.
import { describe, expect, it } from 'vitest';
import { hours } from '../../../../src/core/base/options.js';
import { BacklogHistory } from '../../../../src/handlers/status/backlog-history.js';
import { RecentFailures } from '../../../../src/handlers/status/recent-failures.js';

describe('the backlog trend', () => {
  it.each([
    ['shows the readings of 60, 40 and 20 seconds ago', [0, 10, 20, 30, 40, 50, 60, 70], [60, 40, 20, 0]],
    ['starts with the oldest reading in its first minute', [0, 5, 10], [10, 0]],
    ['keeps a reading for 70 seconds', [0, 70], [70, 0]],
    ['forgets an older reading', [0, 71], [0]],
    ['keeps readings that are a second apart', [0, 1, 21], [21, 20, 0]],
    ['skips a reading that follows sooner', [0, 0.5, 21], [21, 0]],
  ])('%s', (_, seconds, ages) => {
    const history = new BacklogHistory();

    const reports = seconds.map((second) => history.add(second, second * 1_000));

    expect(reports.at(-1)).toEqual(ages.map((age) => ({ ageMs: age * 1_000, entries: seconds.at(-1)! - age })));
  });

  it('is absent while the backlog is unknown', () => {
    expect(new BacklogHistory().add(undefined, 0)).toBeUndefined();
  });
});

describe('the recent failures', () => {
  function failuresWith(...outcomes: readonly ('failed' | 'retried')[]): RecentFailures {
    const failures = new RecentFailures({
      plan: { redact: (text: string) => text },
      waitingRetries: () => [],
    } as never);
    outcomes.forEach((outcome, entryId) => {
      const id = { topic: 'orders', ledgerId: 1, entryId, partition: -1, batchIndex: -1, batchSize: 0 };
      const key = outcome === 'failed' ? 'k' : undefined;
      failures.add({ id, key, atMs: 0, attempt: 1, outcome, reason: `error ${entryId}` });
    });
    return failures;
  }

  it('are the newest ten, while the last permanent failure stays', () => {
    const report = failuresWith('failed', ...Array<'retried'>(10).fill('retried')).report(0, 100);

    expect(report.recentFailures.map(({ reason }) => reason)).toEqual(
      Array.from({ length: 10 }, (_, age) => `error ${10 - age}`),
    );
    expect(report.finalFailure).toBe('error 0');
  });

  it('lose their error texts after an hour', () => {
    const failures = failuresWith('failed', 'retried');
    expect(failures.report(hours(1) - 1, 10).finalFailure).toBe('error 0');

    expect(failures.report(hours(1), 10)).toMatchObject({
      finalFailure: undefined,
      recentFailures: [
        { key: undefined, reason: '' },
        { key: 'k', reason: '' },
      ],
    });
  });
});
