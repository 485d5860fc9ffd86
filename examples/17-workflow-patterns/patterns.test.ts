// The five patterns in virtual time.
import { hours, minutes, seconds, type ResolvableClass } from 'pulsework';
import { testWorkflow, type WorkflowTest } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { Account } from './account.js';
import { Review, Submission } from './child-deadline.js';
import { Digest } from './digest.js';
import { HedgedQuote, type Rates } from './hedged-request.js';
import { Import, ImportPage, WINDOW } from './sliding-window.js';

function delay({ clock }: WorkflowTest, ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = clock.setTimer(ms, resolve);
    signal?.addEventListener('abort', () => {
      timer.cancel();
      reject(new Error('aborted'));
    });
  });
}

it.each([
  { primaryMs: 1_000, provider: 'primary', calls: ['primary answered'] },
  { primaryMs: 3_000, provider: 'primary', calls: ['primary answered', 'backup aborted'] },
  { primaryMs: 9_000, provider: 'backup', calls: ['backup answered', 'primary aborted'] },
])(
  'a hedged request returns the first answer and stops the other call when the primary takes $primaryMs ms',
  async (expected) => {
    const calls: string[] = [];
    const rates: Rates = {
      async quote(provider, signal) {
        signal.addEventListener('abort', () => calls.push(`${provider} aborted`));
        await delay(test, provider === 'primary' ? expected.primaryMs : seconds(2), signal);
        calls.push(`${provider} answered`);
        return provider.length;
      },
    };
    await using test = await testWorkflow(HedgedQuote, { resolve: () => new HedgedQuote(rates) });
    await test.start(HedgedQuote, { id: 'q', input: { hedgeAfterMs: seconds(2) } });
    await test.advanceBy(seconds(10));
    expect(await test.result(HedgedQuote, 'q')).toEqual({
      provider: expected.provider,
      cents: expected.provider.length,
    });
    expect(calls).toEqual(expected.calls);
  },
);

it('a child that misses its deadline is cancelled, and its parent completes', async () => {
  await using test = await testWorkflow([Submission, Review]);
  for (const id of ['a', 'b']) await test.start(Submission, { id, input: { document: id, deadlineMs: hours(1) } });
  await test.advanceBy(minutes(50));
  await test.signal(Review, 'a', 'decide', 'approved');
  test.kill();
  await test.restart();
  expect(await test.result(Submission, 'a')).toBe('a was approved');
  expect(await test.result(Submission, 'b')).toBe('b was not reviewed');
  await expect(test.result(Review, 'b')).rejects.toMatchObject({ code: 'WORKFLOW_CANCELLED' });
});

it('a sliding window of child workflows keeps running across continueAsNew and never exceeds its size', async () => {
  const loading = new Set<number>();
  const sizes: number[] = [];
  const load = async (page: number): Promise<number> => {
    sizes.push(loading.add(page).size);
    // The first page outlasts every run of the parent but the last.
    await delay(test, page === 0 ? minutes(1) : seconds(5));
    loading.delete(page);
    return page;
  };
  const resolve = (type: ResolvableClass): object => (type === ImportPage ? new ImportPage({ load }) : new Import());
  await using test = await testWorkflow([Import, ImportPage], { resolve });
  await test.start(Import, { id: 'i', input: { pages: 11 } });
  await test.advanceBy(seconds(30));
  expect(await test.query(Import, 'i', 'rows')).toBe(55);
  expect(loading).toEqual(new Set([0]));
  await test.advanceBy(seconds(30));
  expect(await test.describe(Import, 'i')).toMatchObject({ status: 'completed', run: 3, result: 55 });
  expect(sizes).toHaveLength(11);
  expect(Math.max(...sizes)).toBe(WINDOW);
});

it('a digest workflow restarts on the next notification, and loses none that arrive while it sends a mail', async () => {
  const mails: string[] = [];
  const send = async (user: string, lines: readonly string[]): Promise<void> => {
    await delay(test, seconds(10));
    mails.push(`${user}: ${lines.join(' ')}`);
  };
  await using test = await testWorkflow(Digest, { resolve: () => new Digest({ send }) });
  const notify = (id: string, payload: string) =>
    test.signalWithStart(Digest, { id, input: { collectMs: minutes(1) }, signal: 'notify', payload, eventId: payload });
  await Promise.all([notify('ann', 'a'), notify('ann', 'b'), notify('bo', 'x')]);
  await test.advanceBy(seconds(65));
  await notify('ann', 'c');
  await test.advanceBy(minutes(5));
  expect(await test.describe(Digest, 'ann')).toMatchObject({ status: 'completed' });
  await notify('bo', 'x');
  await notify('ann', 'd');
  await test.advanceBy(minutes(5));
  expect(mails.toSorted()).toEqual(['ann: a b', 'ann: c', 'ann: d', 'bo: x']);
});

it('concurrent withdrawals never overdraw the account, also across continueAsNew', async () => {
  const payments = new Map<string, number>();
  const pay = async (cents: number, key: string): Promise<void> => {
    await delay(test, seconds(1));
    payments.set(key, cents);
  };
  await using test = await testWorkflow(Account, { resolve: () => new Account({ pay }) });
  const account = await test.start(Account, { id: 'ann', input: 100 });
  const withdrawing = Promise.allSettled(Array.from({ length: 8 }, () => account.update('withdraw', 15)));
  await test.advanceBy(seconds(10));
  const answers = (await withdrawing).map((answer) => (answer.status === 'fulfilled' ? answer.value : 'refused'));
  expect(answers).toEqual([85, 70, 55, 40, 25, 10, 'refused', 'refused']);
  expect(await test.describe(Account, 'ann')).toMatchObject({ run: 2 });
  expect([await test.query(Account, 'ann', 'covers', 10), await test.query(Account, 'ann', 'covers', 11)]).toEqual([
    true,
    false,
  ]);
  expect(await test.update(Account, 'ann', 'withdraw', 4)).toBe(6);
  await test.signal(Account, 'ann', 'close');
  expect(await test.result(Account, 'ann')).toBe(6);
  expect([...payments.values()]).toEqual([15, 15, 15, 15, 15, 15, 4]);
});
