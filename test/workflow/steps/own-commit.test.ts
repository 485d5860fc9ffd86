// A transactional step that sends its own COMMIT is never repeated, however its attempt ends.
import { minutes, poison, retry } from 'pulsework';
import { expect, it } from 'vitest';
import { sqliteLedger, type Ledger } from '../../support/workflow/sqlite-ledger.js';
import { cancel, play, type Agenda, type Code, type Tools } from '../../support/workflow/timed-run.js';

type End = (tools: Tools, signal: AbortSignal) => unknown;

const WARNING = 'has committed its own transaction';
const unfinished = (reason: string) => `the step sent its own COMMIT and did not finish (${reason}); its writes remain`;
const untilAborted: End = ({ sleep }, signal) => sleep(minutes(5), signal);

function debit(ledger: Ledger, end: End): Code {
  return (flow, tools) =>
    flow.step('debit', ({ tx, signal }) => ledger.debitAndCommit(tx).then(() => end(tools, signal)), {
      effects: ledger.effects,
      redelivery: { backoff: () => 1 },
    });
}

it.each<[string, End, Agenda, string, string]>([
  ['returns', () => 'paid', {}, 'completed', 'paid'],
  ['throws', () => Promise.reject(new Error('no seat')), {}, 'failed', unfinished('no seat')],
  ['asks for a retry', () => retry('busy'), {}, 'failed', unfinished('it returned the outcome "retry"')],
  ['returns poison()', () => poison('declined'), {}, 'failed', 'failed permanently: declined'],
  ['is cancelled', untilAborted, { 0.1: cancel }, 'cancelled', 'cancelled'],
  [
    'outlasts a shutdown',
    untilAborted,
    { 0.1: ({ fleet }) => fleet.restart() },
    'failed',
    unfinished('it was interrupted'),
  ],
])('a step that commits and then %s writes once, with a warning', async (_, end, agenda, status, text) => {
  const ledger = await sqliteLedger();
  const { describeAt, logged } = await play(debit(ledger, end), agenda);
  const record = await describeAt(2);

  expect([record?.status, await ledger.count()]).toEqual([status, 1]);
  expect(record?.result ?? record?.error?.message).toContain(text);
  expect(logged(WARNING)).toStrictEqual([
    { workflow: 'main', id: 'a', step: 'step "debit"', store: ledger.effects.name },
  ]);
});

it('a step is not repeated if only its next attempt can notice the commit', async () => {
  const ledger = await sqliteLedger();
  const begin = ledger.effects.begin.bind(ledger.effects);
  ledger.effects.begin = async (key, times) => {
    const answer = await begin(key, { ...times, waitMs: 200 });
    if (answer.kind === 'begun') answer.transaction.wasCommittedByUser = () => Promise.reject(new Error('cut off'));
    return answer;
  };
  const { fleet, handle } = await play(debit(ledger, () => retry('busy')));
  // The next attempt waits for the lease that the step has committed, which SQLite ends in real time.
  await expect.poll(() => fleet.advanceBy(100).then(async () => (await handle.describe())?.status)).toBe('failed');

  expect(await handle.describe()).toMatchObject({
    error: { message: expect.stringContaining(unfinished('it was interrupted')) as string },
  });
  expect(await ledger.count()).toBe(1);
});
