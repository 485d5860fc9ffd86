// The sentences that warn an operator before a retry or fork.
import { expect, it } from 'vitest';
import { describeRerun } from '../../src/operations/workflows/rerun-warnings.js';

const NO_RISK = {
  ...{ forks: [], repeats: [], namedChildren: [], interrupted: [], cleanup: [], skippedCleanup: [], saferStarts: [] },
  ...{ awaited: [], earlySignals: [], stepsInDoubt: [], childrenInDoubt: [] },
};
const [RETRY, FORK] = [{ kind: 'retry' }, { kind: 'fork' }] as const;
const fork = (id: string) => ({ id, status: 'running' }) as const;
const signals = (count: number) => Array.from({ length: count }, (_, index) => `s${index + 1}`);

function warningOf(status: string, request: object, risks: object, foundFork?: ReturnType<typeof fork>) {
  const client = { previewRerun: async () => ({ ...NO_RISK, ...risks }) };
  return describeRerun(client as never, { name: 'order', id: 'a', status } as never, request as never, foundFork);
}

it.each<[string, object, object, RegExp | undefined, boolean]>([
  ['failed', RETRY, {}, undefined, false],
  ['stuck', RETRY, { repeats: ['step "a"'] }, undefined, false],
  ['stuck', RETRY, { forks: [fork('b')] }, /^Its fork "b" is running, so .* delete this workflow instead\.$/, true],
  ['failed', RETRY, { forks: [fork('b')] }, /^Its fork "b" is running/, true],
  ['failed', FORK, { forks: [fork('b')] }, /^Its fork "b" is running, so the work may be done twice\.$/, false],
  ['running', FORK, {}, /^The original has not ended[^.]*\.$/, false],
  ['failed', RETRY, { repeats: ['a', 'a', 'b'] }, /^Finished work that may run again \(3\): a, b\.$/, true],
  ['failed', { ...RETRY, from: 'a' }, { repeats: ['a'] }, /^Finished work that may run again \(1\)/, false],
  [
    'failed',
    FORK,
    { skippedCleanup: ['release'], saferStarts: [{ step: 'step "hold"', from: 'hold' }] },
    /^The new run repeats step "hold", but skips the cleanup that followed it: release\. Set "from" to "hold"/,
    true,
  ],
  ['failed', FORK, { namedChildren: ['child "mail"'] }, /^The code chooses the id of child "mail"\./, false],
  ['failed', RETRY, { cleanup: ['a', 'b', 'c', 'd'] }, /^If a or b or c has undone an earlier step/, false],
  ['failed', FORK, { interrupted: ['step "pay"'] }, /^Interrupted work .* new idempotency key: step "pay"\./, false],
  ['failed', RETRY, { awaited: signals(5) }, /^The retry would wait again for s1, s2, s3, s4, s5\.$/, false],
  ['failed', FORK, { awaited: signals(6) }, /^The fork would wait again for s1, s2, s3, s4, s5 and 1 more\.$/, false],
  ['failed', FORK, { earlySignals: signals(1) }, /^The fork has s1 from its start/, false],
])(
  'the warning for a %s workflow, the request %j and the risks %j',
  async (status, request, risks, text, isSurprising) => {
    const warning = await warningOf(status, request, risks);

    expect([warning.text, warning.isSurprising]).toEqual([text && expect.stringMatching(text), isSurprising]);
  },
);

it.each([
  ['b', 'Its fork "b" is running, so'],
  ['c', 'Its fork "b" is running and its fork "c" is running, so'],
])('a fork "%s" that a search has found is named once', async (id, start) => {
  expect((await warningOf('failed', FORK, { forks: [fork('b')] }, fork(id))).text).toContain(start);
});
