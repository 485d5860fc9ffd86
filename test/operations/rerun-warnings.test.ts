// The sentences that warn an operator before a retry or fork.
import { expect, it } from 'vitest';
import type { WorkflowStatus } from '../../src/core/records/workflow-journal.js';
import { describeRerun } from '../../src/operations/workflows/rerun-warnings.js';
import type { RerunPreview } from '../../src/workflow/client/rerun-preview.js';
import type { WorkflowHistory } from '../../src/workflow/client/workflow-handle.js';
import type { RerunRequest } from '../../src/workflow/rerun/repeated-work.js';

const NO_RISK: RerunPreview = {
  ...{ forks: [], repeats: [], namedChildren: [], interrupted: [], cleanup: [], skippedCleanup: [], saferStarts: [] },
  ...{
    awaited: [],
    earlySignals: [],
    stepsInDoubt: [],
    childrenInDoubt: [],
    lostChildren: [],
    compensated: [],
    keptUndone: [],
    replacedChildren: [],
    hasCancelledScope: false,
  },
};
const RETRY = { kind: 'retry' } as const;
const FORK = { kind: 'fork' } as const;
const fork = (id: string) => ({ id, status: 'running' }) as const;
const signals = (count: number) => Array.from({ length: count }, (_, index) => `s${index + 1}`);

function warningOf(
  status: WorkflowStatus,
  request: RerunRequest,
  risks: Partial<RerunPreview>,
  foundFork?: ReturnType<typeof fork>,
) {
  const client = {
    previewRerun: async () => ({ ...NO_RISK, ...risks }),
    history: async () => ({ record: { status }, journal: [] }) as unknown as WorkflowHistory,
    describeOrOutline: async () => undefined,
  };
  return describeRerun(client, { name: 'order', id: 'a', status }, request, foundFork);
}

it.each<[string, WorkflowStatus, RerunRequest, Partial<RerunPreview>, RegExp | undefined, boolean]>([
  ['is absent for a retry without risks', 'failed', RETRY, {}, undefined, false],
  [
    'is absent for a stuck workflow, which repeats nothing',
    'stuck',
    RETRY,
    { repeats: ['step "a"'] },
    undefined,
    false,
  ],
  [
    'names a running fork of a stuck workflow',
    'stuck',
    RETRY,
    { forks: [fork('b')] },
    /^Its fork "b" is running, so .* delete this workflow instead\.$/,
    true,
  ],
  ['names a running fork before a retry', 'failed', RETRY, { forks: [fork('b')] }, /^Its fork "b" is running/, true],
  [
    'names a running fork before another fork',
    'failed',
    FORK,
    { forks: [fork('b')] },
    /^Its fork "b" is running, so the work may be done twice\.$/,
    false,
  ],
  ['says that the original of a fork has not ended', 'running', FORK, {}, /^The original has not ended[^.]*\.$/, false],
  [
    'lists each repeated step once',
    'failed',
    RETRY,
    { repeats: ['a', 'a', 'b'] },
    /^Finished work that may run again \(3\): a, b\.$/,
    true,
  ],
  [
    'is not surprising if "from" asks for the repeat',
    'failed',
    { ...RETRY, from: 'a' },
    { repeats: ['a'] },
    /^Finished work that may run again \(1\)/,
    false,
  ],
  [
    'is surprising if the history of a child is gone, even with "from"',
    'failed',
    { ...RETRY, from: 'a' },
    { lostChildren: ['child "pay" "p-1"'] },
    /^The history of child "pay" "p-1" is gone, so finished steps may run again with new idempotency keys\.$/,
    true,
  ],
  [
    'offers a safer start if cleanup would be skipped',
    'failed',
    FORK,
    { skippedCleanup: ['release'], saferStarts: [{ step: 'step "hold"', from: 'hold', at: 0 }] },
    /^The new run repeats step "hold", but skips the cleanup that followed it: release\. Set "from" to "hold"/,
    true,
  ],
  [
    'names a child whose id the code chooses',
    'failed',
    FORK,
    { namedChildren: ['child "mail"'] },
    /^The code chooses the id of child "mail"\./,
    false,
  ],
  [
    'names at most three cleanup steps',
    'failed',
    RETRY,
    { cleanup: ['a', 'b', 'c', 'd'] },
    /^If a or b or c has undone an earlier step/,
    false,
  ],
  [
    'names interrupted work that gets a new key',
    'failed',
    FORK,
    { interrupted: ['step "pay"'] },
    /^Interrupted work .* new idempotency key: step "pay"\./,
    false,
  ],
  [
    'lists up to five awaited signals',
    'failed',
    RETRY,
    { awaited: signals(5) },
    /^The retry would wait again for s1, s2, s3, s4, s5\.$/,
    false,
  ],
  [
    'counts the awaited signals beyond five',
    'failed',
    FORK,
    { awaited: signals(6) },
    /^The fork would wait again for s1, s2, s3, s4, s5 and 1 more\.$/,
    false,
  ],
  [
    'names the signals that a fork has early',
    'failed',
    FORK,
    { earlySignals: signals(1) },
    /^The fork has s1 from its start/,
    false,
  ],
])('the warning %s', async (...[, status, request, risks, text, isSurprising]) => {
  const warning = await warningOf(status, request, risks);

  expect([warning.text, warning.isSurprising]).toEqual([text && expect.stringMatching(text), isSurprising]);
});

it.each([
  ['b', 'Its fork "b" is running, so'],
  ['c', 'Its fork "b" is running and its fork "c" is running, so'],
])('a fork "%s" that a search has found is named once', async (id, start) => {
  expect((await warningOf('failed', FORK, { forks: [fork('b')] }, fork(id))).text).toContain(start);
});
