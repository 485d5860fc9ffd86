// What an operator is told before a retry or fork.
import { poison, seconds } from 'pulsework';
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

  expect((await workflows.previewRerun('main', 'a', { kind: 'fork', from: 'begin' })).awaited).toEqual([
    'update "add"',
    'callback "approval"',
  ]);
});

it.each([
  ['by its name', 'reserve', 'reserve'],
  ['by its position if its name is a number', '42', 0],
])('a step that a cleanup may have undone is offered as the start %s', async (_, name, from) => {
  const { workflows, start } = await oneWorker([
    main(async (flow) => {
      await flow.step(name, () => 1);
      try {
        await flow.step('ship', () => poison('down'));
      } finally {
        await flow.step('release', () => 1);
      }
    }),
  ]);
  await start('main', 'a');

  expect(await workflows.previewRerun('main', 'a', { kind: 'retry' })).toMatchObject({
    cleanup: ['step "release"'],
    saferStarts: [{ from, at: 0 }],
  });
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

  expect((await workflows.previewRerun('main', 'a', { kind: 'fork', from: 'begin' })).namedChildren).toEqual([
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

  expect((await workflows.previewRerun('main', 'a', { kind: 'fork', from: 'begin' })).interrupted).toEqual([
    'step "charge"',
  ]);
});
