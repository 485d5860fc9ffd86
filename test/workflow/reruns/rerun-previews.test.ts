// What an operator is told before a retry or fork.
import { seconds } from 'pulsework';
import { expect, it } from 'vitest';
import { main } from '../../support/workflow/deploys.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { oneWorker } from '../../support/workflow/one-worker.js';

it('a fork lists the updates and answers that it must wait for again, but no callback that timed out', async () => {
  let token = '';
  const { workflows, start, outcomeOf } = await oneWorker([
    main(async (flow) => {
      await flow.step('begin', () => 1);
      flow.onUpdate('add', () => 1);
      const approval = await flow.callback('approval');
      token = approval.token;
      await approval.result;
      await (
        await flow.callback('survey', { timeoutMs: seconds(1) })
      ).result;
    }),
  ]);
  await outcomeOf((await start('main', 'a')).update('add', 1));
  await outcomeOf(workflows.resolve(token, true), seconds(5));

  expect((await workflows.checkRerun('main', 'a', { kind: 'fork', from: 'begin' })).awaited).toEqual([
    'update "add"',
    'callback "approval"',
  ]);
});

it('a fork lists a child whose chosen id begins like a derived one', async () => {
  const { workflows, start } = await oneWorker([
    main(async (flow) => {
      await flow.step('begin', () => 1);
      await flow.child('invoice', null, { id: 'main/invoice' });
      await flow.child('parcel', null);
    }),
    define('invoice', async () => 1),
    define('parcel', async () => 1),
  ]);
  await start('main', 'a');

  expect((await workflows.checkRerun('main', 'a', { kind: 'fork', from: 'begin' })).namedChildren).toEqual([
    expect.stringContaining('invoice'),
  ]);
});

it('a fork lists the step that a termination has interrupted', async () => {
  const { workflows, fleet, start, outcomeOf } = await oneWorker([
    main(async (flow) => {
      await flow.step('begin', () => 1);
      await flow.step('charge', () => fleet.pause(seconds(5)));
    }),
  ]);
  await outcomeOf((await start('main', 'a')).terminate(), seconds(10));

  expect((await workflows.checkRerun('main', 'a', { kind: 'fork', from: 'charge' })).repeats).toEqual([
    { subject: 'step "charge"', state: 'may have had its effect', at: 1 },
  ]);
});
