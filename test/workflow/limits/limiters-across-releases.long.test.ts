// This release shares limiters with the last one, and continues those that any earlier release has left.
import { days, minutes } from 'pulsework';
import type { WorkflowLimits } from 'pulsework/workflow';
import { beforeEach, describe, expect, it } from 'vitest';
import { COMMIT_BY_VERSION, LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { byKeys, createLimiterSite, range } from '../../support/workflow/limiter-site.js';
import { releasedPackage } from '../../support/workflow/released-package.js';
import { current, type Release } from '../../support/workflow/two-releases.js';

type Version = keyof typeof COMMIT_BY_VERSION | 'last' | 'current';

interface Load {
  readonly name: string;
  readonly limits: WorkflowLimits<number>;
  readonly keys: number;
  readonly concurrency: number;
}

/** Enough for pages of waiters, also with two keys. */
const JOB_COUNT = 260;
const LOADS: readonly Load[] = [
  { name: 'many holders', limits: { concurrency: 50 }, keys: 1, concurrency: 50 },
  { name: 'many keys', limits: byKeys(40, 1), keys: 40, concurrency: 1 },
  { name: 'many holders of each key', limits: byKeys(2, 20), keys: 2, concurrency: 20 },
];

async function load(version: Version): Promise<Release> {
  if (version === 'current') return current;
  return releasedPackage(version === 'last' ? LAST_RELEASE : COMMIT_BY_VERSION[version]);
}

/** The first release starts all jobs. In each later round, a release is deployed and finishes half of the holders. */
async function expectExactLimit({ limits, keys, concurrency }: Load, versionAt: (round: number) => Version) {
  const site = createLimiterSite(limits);
  let left = range(JOB_COUNT);
  await (await site.deploy(await load(versionAt(0)))).start(left);
  for (let round = 1; left.length > 0; round++) {
    const worker = await site.deploy(await load(versionAt(round)));
    const ending = [...site.active].filter((_, index) => index % 2 === 0);
    await worker.finish(ending);
    left = left.filter((n) => !ending.includes(n));
    const oldestOfEachKey = range(keys).flatMap((key) => left.filter((n) => n % keys === key).slice(0, concurrency));
    expect(site.active, `round ${round}`).toEqual(new Set(oldestOfEachKey));
  }
  expect(site.maxActiveCount()).toBe(keys * concurrency);
}

// A clone with this commit has the later releases too.
beforeEach((context) => skipWithoutCommit(context, COMMIT_BY_VERSION['1.1.0']));

describe('beside the last release', () => {
  it.each(LOADS)('a limit with $name stays exact through upgrades and rollbacks', (each) =>
    expectExactLimit(each, (round) => (round % 2 === 0 ? 'current' : 'last')),
  );

  it('after a rollback, the queue that this release has created still gets permits', async () => {
    const site = createLimiterSite({ concurrency: 40 });
    await (await site.deploy(current)).start(range(45));
    const worker = await site.deploy(await load('last'));
    await worker.finish([0, 1]);

    expect(site.active).toEqual(new Set(range(42).slice(2)));
  });

  it.each([
    ['current', 'last'],
    ['last', 'current'],
    ['1.9.0', 'current'],
  ] as const)('the holders that the %s release has admitted count after idle days on the %s one', async (from, to) => {
    const site = createLimiterSite({ concurrency: 40 });
    await (await site.deploy(await load(from))).start(range(40));
    const worker = await site.deploy(await load(to));
    await site.clock.advanceBy(days(3));
    await worker.start([40]);

    expect(site.active).toEqual(new Set(range(40)));
  });

  it('after a rollback, the holders do not count towards the rate again', async () => {
    const site = createLimiterSite({ concurrency: 100, rate: { limit: 10, perMs: minutes(1) } });
    await (await site.deploy(current)).start(range(60));
    await site.clock.advanceBy(minutes(8));
    await (await site.deploy(await load('last'))).start([60]);

    expect(site.active).toEqual(new Set(range(61)));
  });

  it('workers of both releases share a limit exactly', async () => {
    const site = createLimiterSite({ concurrency: 50 });
    const first = await site.deploy(current);
    await first.start(range(120));
    const second = await site.deploy(await load('last'), 1);
    for (const [round, worker] of [second, first, second, first].entries()) {
      await worker.finish(range(15).map((n) => n + 15 * round));
      expect(site.active).toEqual(new Set(range(50).map((n) => n + 15 * (round + 1))));
    }
    expect(site.maxActiveCount()).toBe(50);
  });
});

describe('after earlier releases', () => {
  const HISTORIES: readonly (readonly Version[])[] = [
    // Leaves the rest of a page in the head of a queue.
    ['1.1.0', '1.1.0'],
    // Lists the pages of holders in the queues.
    ['1.5.0', '1.5.0'],
    ['1.9.0', '1.9.0'],
    // 1.1.0 takes the pages of holders for waiters, and leaves their list and the position in a page outdated.
    ['1.9.0', '1.9.0', '1.1.0'],
  ];

  describe.each(HISTORIES.map((versions) => ({ versions, title: versions.join(', then ') })))(
    '$title',
    ({ versions }) => {
      it.each(LOADS)('a limit with $name stays exact', (each) =>
        expectExactLimit(each, (round) => versions[round] ?? 'current'),
      );
    },
  );

  it('a workflow that lent its slot resumes although a limiter of 1.1.0 answered its new request', async () => {
    const writer = await load('1.9.0');
    const site = createLimiterSite({ concurrency: 1 });
    await (await site.deploy(writer, 0, [1, 2])).start([0]);
    await (await site.deploy(writer)).start([1]);
    const signal = { kind: 'signal', name: 'go', eventId: 'test/go' } as const;
    await site.store.append({ name: 'job', id: '0' }, signal, { nowMs: site.clock.now(), keepMs: 0 });
    await site.clock.advanceBy(minutes(3));
    await site.deploy(writer, 0, [1, 2]);
    await site.clock.advanceBy(minutes(1));
    expect(site.active).toEqual(new Set([0, 1]));
    await site.deploy(await load('1.1.0'));
    const termination = { kind: 'terminate', eventId: 'test/end' } as const;
    await site.store.append({ name: 'job', id: '1' }, termination, { nowMs: site.clock.now(), keepMs: 0 });
    await site.clock.advanceBy(minutes(1));
    expect(site.active).toContain(0);
    await site.deploy(current, 0, [1, 2]);
    await site.clock.advanceBy(minutes(1));

    expect(site.active).not.toContain(0);
  });
});
