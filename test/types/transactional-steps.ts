// A step has `tx` exactly when it has `effects`.
import type { EffectStore } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';

declare const effects: EffectStore<{ add(cents: number): Promise<number> }>;

export async function pay(flow: ExtendedFlow): Promise<[number, number[]]> {
  const balance = await flow.step('debit', ({ tx }) => tx.add(-5), {
    effects,
    compensate: (done, { tx }) => tx.add(done),
  });
  await flow.step('debit', ({ tx }) => tx.add(-5), { effects, compensate: { run: (done, { tx }) => tx.add(done) } });
  await flow.step('plain', ({ attempt }) => attempt, { compensate: (done, { attempt }) => done + attempt });
  // @ts-expect-error -- a step without `effects` has no transaction
  await flow.step('plain', ({ tx }) => String(tx));
  await flow.step('remote', { topic: 'debits', input: 5 }, { timeoutMs: 1 });
  // @ts-expect-error -- a remote step has no transaction
  await flow.step('remote', { topic: 'debits', input: 5 }, { effects });
  const balances = await flow.map('debit', [1, 2], (cents, { tx }) => tx.add(cents), { effects, concurrency: 1 });
  return [balance, balances];
}
