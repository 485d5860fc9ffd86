// When the overdue work of a child waits for the cancellation of an ancestor. The time is 5,000 ms.
import { expect, it, vi } from 'vitest';
import { fixedBackoff } from '../../../../src/index.js';
import { FakeClock } from '../../../../src/testing.js';
import { workflowKeyString } from '../../../../src/workflow/events/workflow-ids.js';
import { AncestorCancellations } from '../../../../src/workflow/worker/running/ancestor-cancellations.js';
import { CANCEL, KEY, activated, signal, type Code, type TestEvent } from '../../../support/workflow/manual-worker.js';

const parent = { name: 'order', id: 'parent', run: 1, at: 0 };

interface Family {
  readonly parent?: object;
  readonly grandparent?: object;
  readonly mayHaveCalls?: boolean;
  readonly callDelayMs?: number;
  readonly isLocal?: boolean;
}

function ancestorsOf({ mayHaveCalls = false, callDelayMs, isLocal = true, ...family }: Family) {
  const common = { run: 1, createdMs: 0, detachedCommands: new Set(), leftMsByChild: new Map() };
  const excerpts: Record<string, object> = {
    parent: { ...common, parent: { ...parent, id: 'grandparent' }, ...family.parent },
    grandparent: { ...common, ...family.grandparent },
  };
  return new AncestorCancellations({
    clock: new FakeClock(5_000),
    records: { quiet: { runs: { readCancellation: async ({ id }: { id: string }) => excerpts[id] } } },
    queuedCalls: { mayExistFor: () => mayHaveCalls, check: async () => callDelayMs, lastOutageMs: 0 },
    newest: () => (isLocal ? {} : undefined),
  } as never);
}

it.each<[number, Family, boolean]>([
  [1_000, {}, true],
  [999, {}, false],
  [0, { mayHaveCalls: true }, true],
  [-1, { mayHaveCalls: true }, false],
  [0, { mayHaveCalls: true, isLocal: false }, false],
])('work that is %i ms late, with %j, needs a read of the ancestors: %s', (lateMs, family, needsRead) => {
  expect(ancestorsOf(family).needsCheck(parent, 5_000 - lateMs)).toBe(needsRead);
});

const CANCELLED = { cancelledMs: 1 };

it.each<[string, Family, boolean]>([
  ['no ancestor was cancelled', {}, false],
  ['the parent was cancelled', { parent: CANCELLED }, true],
  ['the grandparent was cancelled', { grandparent: CANCELLED }, true],
  ['the cancelled parent has detached it', { parent: { ...CANCELLED, detachedCommands: new Set([0]) } }, false],
  ['a later run of the parent was cancelled', { parent: { ...CANCELLED, run: 2 }, grandparent: CANCELLED }, false],
  [
    'the parent has left it behind',
    { parent: { run: 2, leftMsByChild: new Map([[workflowKeyString(KEY), 1]]) } },
    true,
  ],
  ['calls to the parent are still queued', { mayHaveCalls: true, callDelayMs: 20 }, true],
  ['the queued calls have arrived', { mayHaveCalls: true }, false],
  ['calls are queued in another service', { mayHaveCalls: true, callDelayMs: 20, isLocal: false }, false],
])('an overdue child waits only if a cancellation may be on its way: %s', async (_, family, waits) => {
  const untilMs = await ancestorsOf(family).delayedUntilMs({ ...KEY, createdMs: 0, parent } as never, 0);

  expect(untilMs > 5_000).toBe(waits);
});

const retrying: Code = (flow) =>
  flow.step('charge', ({ attempt }) => (attempt === 1 ? Promise.reject(new Error('busy')) : 1), {
    onCancel: 'finish',
    redelivery: { backoff: fixedBackoff(100) },
  });
const sleeping: Code = (flow) => flow.sleep('nap', 100);
const waiting: Code = (flow) => flow.signal('go');

it.each<[string, Code, { early?: TestEvent[]; late?: TestEvent[] }, boolean, boolean]>([
  ['a sleep that ends now, after an outage', sleeping, {}, true, true],
  ['a punctual sleep', sleeping, {}, false, false],
  ['a retry after an outage', retrying, {}, true, true],
  ['a punctual retry', retrying, {}, false, false],
  ['a retry whose run has received its cancellation', retrying, { early: [CANCEL] }, true, false],
  ['a retry whose cancellation has just arrived', retrying, { late: [CANCEL] }, true, false],
  ['an awaited signal after an outage', waiting, { late: [signal('go')] }, true, true],
])(
  'a child waits for its ancestors only while they can still stop it: %s',
  async (_, code, { early = [], late = [] }, isOutage, waits) => {
    const needsCheck = vi.fn(() => false);
    const ancestorCancellations = { needsCheck, delayedUntilMs: async () => 5_000 };
    const worker = await activated(code, { record: { parent }, deps: { ancestorCancellations } });
    await worker.send(...early);
    needsCheck.mockReturnValue(isOutage);
    await worker.deliver(...late);

    await worker.activate(100);

    expect((await worker.status()) === 'running').toBe(waits);
  },
);
