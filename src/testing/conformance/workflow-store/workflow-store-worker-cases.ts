// Conformance cases for the calls through which several workers share their work.
import type { WorkflowNews } from '../../../ports/workflow/workflow-store.js';
import {
  SIGNAL_RETENTION,
  WORKFLOW_KEY,
  LEASE_REQUEST,
  NEW_WORKFLOW,
  startAndAcquireLease,
  createSignalEvent,
  createWorkflowWrite,
  type StoreCase,
} from './workflow-store-case.js';
import { expectEqual, expectThat } from './workflow-store-expectations.js';

export const WORKER_CASES: readonly StoreCase[] = [
  {
    description: 'one of several scans claims a due workflow, until the claim expires or an event arrives',
    run: async (store) => {
      if (store.claimsDue !== true) return;
      await store.start(WORKFLOW_KEY, NEW_WORKFLOW, 100);
      const question = { names: [WORKFLOW_KEY.name], beforeMs: 500, limit: 10 };
      const claim = async (nowMs: number): Promise<number> =>
        (await store.due({ ...question, claim: { nowMs, forMs: 50 } })).length;
      expectEqual((await Promise.all([0, 0, 0].map(claim))).filter(Boolean), [1]);
      expectEqual([await claim(149), (await store.due(question)).length, await claim(150)], [0, 1, 1]);
      await store.append(WORKFLOW_KEY, createSignalEvent('a'), SIGNAL_RETENTION);
      expectEqual(await claim(150), 1);
      expectThat((await store.acquire(WORKFLOW_KEY, LEASE_REQUEST)) !== undefined, 'a claim does not prevent a lease');
    },
  },
  {
    description: 'concurrent commands for an internal record keep their order, and a repeated one is dropped',
    run: async (store) => {
      const key = { name: 'pulsework/limiter/fulfil', id: 'type' };
      await store.start(key, NEW_WORKFLOW, 0);
      const answers = await Promise.all(
        ['c', 'a', 'c', 'b'].map((id) => store.append(key, createSignalEvent(id), SIGNAL_RETENTION)),
      );
      expectEqual(answers, ['added', 'added', 'known', 'added']);
      expectEqual(
        (await store.inbox(key, 0)).map(({ eventId }) => eventId),
        ['c', 'a', 'b'],
      );
    },
  },
  {
    description: 'acquire reports a takeover only if the previous lease expired without a release',
    run: async (store) => {
      const first = await startAndAcquireLease(store);
      await store.write(WORKFLOW_KEY, createWorkflowWrite(first, { release: { seen: 0 } }));
      const second = await store.acquire(WORKFLOW_KEY, LEASE_REQUEST);
      const third = await store.acquire(WORKFLOW_KEY, { ...LEASE_REQUEST, nowMs: LEASE_REQUEST.leaseMs });
      expectEqual([first.wasTakenOver, second?.wasTakenOver, third?.wasTakenOver], [false, false, true]);
    },
  },
  {
    description: 'due and acquire leave out the workflows of other versions',
    run: async (store) => {
      await store.start(WORKFLOW_KEY, NEW_WORKFLOW, 0);
      const { name } = WORKFLOW_KEY;
      const question = { names: [name], beforeMs: 1, limit: 9 };
      const other = [{ name, version: NEW_WORKFLOW.version + 1 }];
      expectEqual(await store.due({ ...question, versions: other }), []);
      expectEqual(await store.acquire(WORKFLOW_KEY, { ...LEASE_REQUEST, versions: other }), undefined);
      const own = [{ name, version: NEW_WORKFLOW.version }];
      expectEqual((await store.due({ ...question, versions: own })).length, 1);
      expectEqual((await store.acquire(WORKFLOW_KEY, { ...LEASE_REQUEST, versions: own }))?.record.id, WORKFLOW_KEY.id);
    },
  },
  {
    description: 'an announcement reaches the watchers of its workflow, and no others',
    run: async (store) => {
      const otherNews: WorkflowNews[] = [];
      const unwatchOther = store.changes.watch({ ...WORKFLOW_KEY, id: 'other' }, 0, (news) => otherNews.push(news));
      let unwatch!: () => void;
      const announced = new Promise<WorkflowNews>((resolve) => {
        unwatch = store.changes.watch(WORKFLOW_KEY, 0, resolve);
      });
      store.changes.announce(WORKFLOW_KEY);
      const { isAnnounced } = await announced;
      unwatch();
      unwatchOther();
      expectEqual([isAnnounced, otherNews], [true, []]);
    },
  },
];
