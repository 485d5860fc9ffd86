// The sentences that warn an operator before a retry or fork.
import { expect, it } from 'vitest';
import type { WorkflowStatus } from '../../src/core/formats/workflow-journal.js';
import { describeRerun } from '../../src/tools/operations/workflows/rerun-warnings.js';
import type { RerunPreview } from '../../src/workflow/client/repair/rerun-preview.js';
import type { WorkflowHistory } from '../../src/workflow/client/workflow-handle.js';
import type { RerunRequest } from '../../src/workflow/rerun/rerun-request.js';

const NO_RISK: RerunPreview = {
  forks: [],
  standing: [],
  repeats: [],
  namedChildren: [],
  awaited: [],
  earlySignals: [],
  childrenInDoubt: [],
  compensated: [],
  keptUndone: [],
  hasCancelledScope: false,
};
const finished = (subject: string) => ({ subject, state: 'has finished', at: 0 });
const RETRY = { kind: 'retry' } as const;
const FORK = { kind: 'fork' } as const;
const fork = (id: string) => ({ id, status: 'running' }) as const;
const signals = (count: number) => Array.from({ length: count }, (_, index) => `s${index + 1}`);

function warningOf(status: WorkflowStatus, request: RerunRequest, risks: Partial<RerunPreview>) {
  const client = {
    checkRerun: async () => ({ ...NO_RISK, ...risks }),
    history: async () => ({ record: { status }, journal: [] }) as unknown as WorkflowHistory,
  };
  return describeRerun(client, { name: 'order', id: 'a', status }, request);
}

it.each<[string, WorkflowStatus, RerunRequest, Partial<RerunPreview>, RegExp | undefined, boolean]>([
  ['is absent for a retry without risks', 'failed', RETRY, {}, undefined, false],
  ['names a running fork before a retry', 'failed', RETRY, { forks: [fork('b')] }, /^Its fork "b" is running/, true],
  [
    'names a running fork before another fork',
    'failed',
    FORK,
    { forks: [fork('b')] },
    /^Its fork "b" is running, so the work may be done twice\.$/,
    false,
  ],
  [
    'lists each repeated step once, and is not surprising',
    'failed',
    { ...RETRY, from: 'a' },
    { repeats: ['a', 'a', 'b'].map(finished) },
    /^Finished work that may run again \(3\): a, b\.$/,
    false,
  ],
  [
    'names a child that starts over although its history is gone',
    'failed',
    { ...RETRY, from: 'a' },
    { repeats: [{ subject: 'child "pay" "p-1"', state: 'is gone', at: 0 }] },
    /^Other work that runs again: child "pay" "p-1" is gone\.$/,
    false,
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
