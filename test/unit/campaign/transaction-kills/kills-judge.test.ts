// The `transaction-kills` campaign detects each kind of violation.
import { describe, expect, it } from 'vitest';
import { judged } from '../../../campaign/transaction-kills/kills-judge.js';

const FIRST = [
  ...['send 0.0.0,0.0.1', 'sent 0.0.0,0.0.1', 'try 0/0 out:0.0.0.0,log:0.0.0.1', 'committed 0/0'],
  ...['send 0.0.2', 'try 0/1 out:0.0.1.0,out:0.0.2.0'],
];
const SEEN = ['saw out 0/0 0.0.0.0', 'saw log 0/0 0.0.0.1', 'saw out 0/1 0.0.1.0', 'saw out 0/1 0.0.2.0'];
const LAST = [...SEEN, 'closed'];

const violations = (first: readonly string[], last: readonly string[]) => judged([first, last]).violations;
const without = (lines: readonly string[], ...gone: readonly string[]) => lines.filter((line) => !gone.includes(line));

describe('the atomicity check of the test that kills processes during transactions', () => {
  it('reports no violation if each job commits in one transaction, and counts the transactions that a kill interrupted', () => {
    expect(judged([FIRST, LAST])).toEqual({ committed: 1, aborted: 0, cut: 1, violations: [] });
  });

  it('does not report a job as lost if its send was never confirmed', () => {
    expect(violations([...FIRST, 'send 0.0.3'], LAST)).toEqual([]);
  });

  it.each<readonly [string, readonly string[], readonly string[], readonly string[]]>([
    [
      'a partial transaction',
      FIRST,
      without(LAST, SEEN[3]!),
      ['of its transaction there is only a part, without out 0/1 0.0.2.0'],
    ],
    [
      'a lost transaction',
      FIRST,
      without(LAST, SEEN[0]!, SEEN[1]!),
      ['committed, and not there: 0/0', 'its receipt was given, and it is in no transaction: 0.0.0'],
    ],
    ['a duplicate message', FIRST, [...LAST, SEEN[0]!], [`it is there twice: ${SEEN[0]!.slice(4)}`]],
    [
      'a job in two transactions',
      [...FIRST, 'try 0/2 out:0.0.0.0'],
      [...LAST, 'saw out 0/2 0.0.0.0'],
      ['it is in more transactions than one: 0.0.0'],
    ],
    [
      'a visible message of an aborted transaction',
      [...FIRST, 'try 0/2 out:0.0.2.0', 'aborted 0/2', 'saw out 0/2 0.0.2.0'],
      LAST,
      ['aborted, and seen: 0/2', 'seen once, and gone later: out 0/2 0.0.2.0'],
    ],
    [
      'a message that was never published',
      FIRST,
      [...LAST, 'saw out 9/9 0.0.9.0'],
      ['nobody published it: out 9/9 0.0.9.0', 'nobody asked for it: 0.0.9'],
    ],
    ['leftover records', FIRST, [...LAST, 'late 3 records are left'], ['in the end 3 records are left']],
    ['a last process that never finished', FIRST, SEEN, ['the last life did not come to its end']],
  ])('detects %s', (_, first, last, expected) => {
    expect(violations(first, last)).toEqual(expected);
  });
});
