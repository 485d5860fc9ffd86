// A sample of the `workflow-identity` campaign.
import { expect, it } from 'vitest';
import { runIdentityProgram } from '../../campaign/workflow-identity/identity-run.js';

it('events and answers reach the right run in random programs that reuse ids', { timeout: 300_000 }, async () => {
  for (let seed = 1; seed <= 20; seed++) {
    expect((await runIdentityProgram(seed)).violations, `seed ${seed}`).toEqual([]);
  }
});

it('a fork is refused while a start that was queued in a store outage runs', async () => {
  const { violations, ledger } = await runIdentityProgram(143);

  expect(violations).toEqual([]);
  expect(ledger.beginnings.at(-1)?.id).not.toMatch(/^fork/);
});

it('a deletion waits for a repeated start that was queued in a store outage', async () => {
  const { violations, ledger } = await runIdentityProgram(241618);

  expect(violations).toEqual([]);
  expect(ledger.beginnings).toHaveLength(3);
});

it('a signal that a fork has copied passes from its failed original to the next run', async () => {
  const { violations, ledger } = await runIdentityProgram(242127);

  expect(violations).toEqual([]);
  expect(ledger.readers.get('do/more#m3.')).toEqual(new Set(['run15']));
});

it("a termination through a cancelled run's handle spares a signal that an outage has queued for the next run", async () => {
  const { violations, ledger } = await runIdentityProgram(242609);

  expect(violations).toEqual([]);
  expect(ledger.readers.get('do#m4.')?.size).toBe(1);
});
