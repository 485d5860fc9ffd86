// An update's validator runs once, also if it waits for the workflow.
import { seconds } from 'pulsework';
import { expect, it } from 'vitest';
import { main } from '../../support/workflow/deploys.js';
import { startInKit } from '../../support/workflow/started-in-kit.js';

it.each([true, false])('a validator may wait for the workflow and then run a step that returns %s', async (verdict) => {
  const code = main(async (flow) => {
    let total = 0;
    await flow.sleep('first', 1);
    const loaded = flow.step('load', () => run.pause(seconds(5)));
    const validate = async (): Promise<boolean> => {
      await loaded;
      return flow.step('check', () => verdict);
    };
    flow.onUpdate('add', (amount) => (total += amount as number), { validate });
    await flow.sleep('open', seconds(20));
    return total;
  });
  const run = await startInKit([code]);
  await using test = run.test;
  await test.advanceBy(seconds(1));
  const answer = test.workflows.update('main', 'A', 'add', 5).catch(() => 'rejected');

  expect(await run.endAfter(seconds(30))).toMatchObject({ status: 'completed', result: verdict ? 5 : 0 });
  expect([await answer, test.steps]).toEqual([verdict ? 5 : 'rejected', ['load', 'check']]);
});
