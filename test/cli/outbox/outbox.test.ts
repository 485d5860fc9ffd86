// `pulsework outbox`.
import { topic } from 'pulsework';
import { memoryOutbox } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { runCli } from '../../support/fixtures/run-cli.js';

async function rejectedMessages(...keys: string[]) {
  const outbox = memoryOutbox();
  const tx = outbox.begin();
  outbox.add(tx, ...keys.map((key) => topic('orders').message({ key }, { key })));
  tx.commit();
  const lead = (await outbox.store.lead())!;
  const rows = await lead.claim({ limit: 10, exceptTopics: [], nowMs: 0 });
  for (const { id } of rows) await lead.refuse(id, { reason: 'the message is too large', nowMs: 0 });
  return {
    ids: rows.map(({ id }) => String(id)),
    run: (...args: string[]) => runCli(['outbox', ...args], { config: { outbox } }),
    summary: () => lead.summary(),
  };
}

it('`outbox list` shows each rejected message with its reason, and says when there are more', async () => {
  const { run } = await rejectedMessages('ann', 'bob');
  const { stdout, stderr } = await run('list', '--limit', '1');

  expect(stdout).toMatch(/^ID.*\n\d+ +1970-01-01T00:00:00.000Z +orders +ann +13 +the message is too large\n$/);
  expect(stderr).toContain('more than 1');
  expect((await run('list', '--json')).json()).toMatchObject([{ key: 'ann' }, { key: 'bob' }]);
});

it('`outbox retry` requeues only the selected rejected messages, and `outbox drop` deletes only the selected rejected ones', async () => {
  const { ids, run, summary } = await rejectedMessages('ann', 'bob', 'cat');

  expect(await run('retry', ids[0]!)).toMatchObject({ code: 0, stdout: `${ids[0]}: queued again\n` });
  expect(await run('drop', ids[0]!, ids[1]!, '--yes')).toMatchObject({
    code: 1,
    stdout: `${ids[0]}: not a rejected message\n${ids[1]}: dropped\n`,
  });
  expect(await summary()).toMatchObject({ waiting: 1, refused: 1 });
  await run('retry', '--all');
  expect(await summary()).toMatchObject({ waiting: 2, refused: 0 });
});

it('`outbox drop` deletes nothing without a valid selection and a confirmation', async () => {
  const { run, summary } = await rejectedMessages('ann');

  for (const args of [['--yes'], ['--all'], ['1', '--all', '--yes'], ['one', '--yes']]) {
    expect((await run('drop', ...args)).code).toBe(2);
  }
  expect(await summary()).toMatchObject({ refused: 1 });
});
