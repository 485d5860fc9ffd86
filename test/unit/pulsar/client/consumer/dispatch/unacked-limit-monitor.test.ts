// When an idle Shared or Key_Shared consumer asks whether the broker has blocked it, and what it makes of the answers.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { days } from '../../../../../../src/core/base/options.js';
import { FakeClock } from '../../../../../../src/testing.js';
import { settlePromises } from '../../../../../../src/testing/faults/fake-clock.js';
import type { WireContext } from '../../../../../../src/pulsar/client/cluster/wire-context.js';
import {
  UnackedLimitMonitor,
  type UnackedLimitMonitorDependencies,
} from '../../../../../../src/pulsar/client/consumer/dispatch/unacked-limit-monitor.js';
import type { CommandBody } from '../../../../../../src/pulsar/client/protocol/commands.js';

type Stats = Partial<CommandBody<'CONSUMER_STATS_RESPONSE'>>;

const TOPIC = 'persistent://public/default/t';

function watch(stats: Stats, deps: Partial<UnackedLimitMonitorDependencies> = {}, adminUrl?: string) {
  const clock = new FakeClock(0);
  const seen = { askedAt: [] as number[], stalls: [] as string[], warnings: [] as string[], lostPermits: 0 };
  const hooks = { whileAsking: (): void => undefined };
  const context = {
    options: {
      clock,
      adminUrl,
      requestTimeoutMs: days(1),
      logger: { warn: (text: string) => seen.warnings.push(text) },
    },
    reports: {
      stalled: ({ error }: { error: Error }) => (seen.stalls.push(error.message), () => seen.stalls.pop()),
      messageOf: ({ message }: Error) => message,
    },
    pool: { closed: new AbortController().signal },
    lookup: {},
  };
  const monitor = new UnackedLimitMonitor(context as unknown as WireContext, {
    ...{ topic: TOPIC, partition: -1, subscription: 's', consumerId: 1, connection: undefined as never },
    isStarved: () => true,
    isSeeking: () => false,
    fetchStats: async () => {
      seen.askedAt.push(clock.now() / 1_000);
      hooks.whileAsking();
      return { requestId: 1, ...stats };
    },
    onPermitsLost: () => {
      seen.lostPermits++;
    },
    onIdleWithBacklog: undefined,
    ...deps,
  });
  onTestFinished(() => monitor.close());
  let entryId = 0;
  const receive = (): void => monitor.recordReceivedEntry({ ledgerId: 1, entryId: entryId++, partition: -1 });
  /** Time stands still while a request to the admin API is on its way. */
  const runChecks = async (count: number): Promise<void> => {
    for (let done = 0; done < count; done++) {
      await clock.advanceToNextTimer();
      while (clock.pendingTimers.some((ms) => ms > days(0.5))) await settlePromises();
    }
  };
  return { monitor, clock, seen, hooks, receive, runChecks };
}

describe('a Shared consumer without the admin API', () => {
  it('asks nothing before its first message, and once after it has settled all of them', async () => {
    const { seen, receive, runChecks, clock } = watch({ msgBacklog: 0 });
    expect(clock.pendingTimers).toEqual([]);

    receive();
    await runChecks(5);

    expect([seen.askedAt, clock.pendingTimers]).toEqual([[3], []]);
  });

  it('keeps asking while it is blocked, and reports the limit', async () => {
    const { seen, receive, runChecks, monitor } = watch({ blockedConsumerOnUnackedMsgs: true });
    receive();
    await runChecks(5);

    expect(seen.askedAt).toEqual([3, 4.5, 6, 7.5]);
    expect([monitor.isBlocked, seen.stalls]).toEqual([true, [expect.stringMatching('maxUnackedMessagesPerConsumer')]]);
  });

  it('reports no stall if it closes while the broker answers', async () => {
    const { seen, receive, runChecks, monitor, hooks } = watch({ blockedConsumerOnUnackedMsgs: true });
    hooks.whileAsking = () => monitor.close();
    receive();
    await runChecks(2);

    expect([seen.askedAt, seen.stalls]).toEqual([[3], []]);
  });

  it.each([
    ['restores the permits that the broker has lost', {}, false, 1],
    ['ignores the permit count of a failed answer', { errorCode: 1 }, false, 0],
    ['ignores a permit count that a new message has outdated', {}, true, 0],
  ])('%s', async (_, stats, isOutdated, lostPermits) => {
    const { seen, receive, runChecks, hooks } = watch({ availablePermits: 0, ...stats });
    if (isOutdated) hooks.whileAsking = receive;
    receive();
    await runChecks(2);

    expect(seen).toMatchObject({ askedAt: [3], lostPermits });
  });
});

describe('an idle Key_Shared consumer', () => {
  function watchKeyShared(stats: Stats, deps: Partial<UnackedLimitMonitorDependencies> = {}, isScanning = false) {
    const idleReports: string[] = [];
    const onIdleWithBacklog = (count: number, trend: string) => (idleReports.push(`${count} ${trend}`), isScanning);
    return { ...watch(stats, { onIdleWithBacklog, ...deps }), idleReports };
  }

  it('asks less and less often while the backlog stays the same', async () => {
    const { seen, runChecks, idleReports } = watchKeyShared({ msgBacklog: 5 });
    await runChecks(6);

    expect(seen.askedAt).toEqual([1.5, 3, 9, 33, 93, 153]);
    expect(idleReports).toEqual(['5 active', '5 unchanged', '5 unchanged', '5 unchanged', '5 dormant', '5 dormant']);
  });

  it.each([
    ['holds a message', { msgBacklog: 5, unackedMessages: 1 }, false],
    ['has grants left to pass the backlog', { msgBacklog: 5 }, true],
  ])('keeps the shortest pause while it %s', async (_, stats, isScanning) => {
    const { seen, runChecks } = watchKeyShared(stats, {}, isScanning);
    await runChecks(4);

    expect(seen.askedAt).toEqual([1.5, 3, 4.5, 6]);
  });

  it('counts a message that arrives during a request as activity', async () => {
    const { runChecks, idleReports, hooks, receive } = watchKeyShared({ msgBacklog: 5 });
    await runChecks(1);
    hooks.whileAsking = receive;
    await runChecks(1);

    expect(idleReports).toEqual(['5 active', '5 active']);
  });

  it('asks at the next check once its queue has emptied', async () => {
    let isStarved = false;
    const { seen, runChecks } = watchKeyShared({ msgBacklog: 0 }, { isStarved: () => isStarved });
    await runChecks(3);
    isStarved = true;
    await runChecks(1);

    expect(seen.askedAt).toEqual([6]);
  });

  it.each([
    ['it holds the whole backlog', 5, {}],
    ['its queue has filled during the request', 0, { isStarved: false }],
    ['a seek has begun during the request', 0, { isSeeking: true }],
  ])('does not prompt the dispatcher if %s', async (_, unackedMessages, change) => {
    const state = { isStarved: true, isSeeking: false };
    const deps = { isStarved: () => state.isStarved, isSeeking: () => state.isSeeking };
    const { seen, runChecks, idleReports, hooks } = watchKeyShared({ msgBacklog: 5, unackedMessages }, deps);
    hooks.whileAsking = () => void Object.assign(state, change);
    await runChecks(1);

    expect([seen.askedAt, idleReports]).toEqual([[1.5], []]);
  });
});

describe('a consumer with the admin API', () => {
  async function watchWithAdmin(status: number, msgBacklog = 5, deps: Partial<UnackedLimitMonitorDependencies> = {}) {
    const admin = { isBlocked: false, askedAt: [] as number[] };
    const server = createServer((_, response) => {
      admin.askedAt.push(watching.clock.now() / 1_000);
      const subscriptions = { s: { blockedSubscriptionOnUnackedMsgs: admin.isBlocked } };
      response.writeHead(status).end(JSON.stringify({ subscriptions }));
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => server.close().closeAllConnections());
    const watching = watch({ msgBacklog }, deps, `http://127.0.0.1:${(server.address() as AddressInfo).port}`);
    return { ...watching, admin };
  }

  it('reports a blocked subscription although it has received nothing, until the block ends', async () => {
    const { admin, seen, runChecks } = await watchWithAdmin(200);
    admin.isBlocked = true;
    await runChecks(3);
    expect(seen.stalls).toEqual([expect.stringMatching('maxUnackedMessagesPerSubscription')]);

    admin.isBlocked = false;
    await runChecks(1);

    expect([admin.askedAt, seen.stalls]).toEqual([[1.5, 3, 4.5, 6], []]);
  });

  it('trusts "not blocked" for ten minutes once its checks are a minute apart', async () => {
    const { admin, runChecks } = await watchWithAdmin(200);
    await runChecks(15);

    expect(admin.askedAt).toEqual([1.5, 3, 9, 33, 633]);
  });

  it('notices a block when its last answer has expired', async () => {
    const { admin, runChecks, monitor } = await watchWithAdmin(200);
    await runChecks(13);
    admin.isBlocked = true;
    await runChecks(1);

    expect([admin.askedAt.at(-1), monitor.isBlocked]).toEqual([633, true]);
  });

  it.each([
    ['does not ask again after the status 401', 401, [1.5]],
    ['does not ask again after the status 403', 403, [1.5]],
    ['asks again at growing intervals after the status 500', 500, [1.5, 3, 9]],
  ])('warns once, and %s', async (_, status, times) => {
    const { admin, seen, runChecks } = await watchWithAdmin(status);
    await runChecks(3);

    expect([admin.askedAt, seen.askedAt]).toEqual([times, times]);
    expect(seen.warnings).toEqual([expect.stringMatching(`cannot read topic statistics.*: .*${status}`)]);
  });

  it('does not repeat a rejected request, although a Key_Shared consumer keeps checking', async () => {
    const { admin, seen, runChecks } = await watchWithAdmin(403, 5, { onIdleWithBacklog: () => false });
    await runChecks(3);

    expect([admin.askedAt, seen.askedAt]).toEqual([[1.5], [1.5, 3, 9]]);
  });

  it.each([
    ['it has no backlog', 0, {}],
    ['it reads a segment', 5, { topic: `${TOPIC}/0000-ffff-0` }],
  ])('leaves the admin API alone if %s', async (_, backlog, deps) => {
    const { admin, seen, runChecks } = await watchWithAdmin(200, backlog, deps);
    await runChecks(1);

    expect([admin.askedAt, seen.askedAt]).toEqual([[], [1.5]]);
  });

  it('sends no request after it has closed', async () => {
    const { admin, runChecks, hooks, monitor } = await watchWithAdmin(200);
    hooks.whileAsking = () => monitor.close();
    await runChecks(1);

    expect(admin.askedAt).toEqual([]);
  });
});
