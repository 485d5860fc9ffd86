// A refusal names all work that its `from` would do a second time, including the work that a plain retry keeps.
import { hours, poison } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import type { ExtendedFlow } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { define, withCleanup } from '../../support/workflow/fleet-tools.js';

type Code = (flow: ExtendedFlow) => Promise<unknown>;

const succeed = (flow: ExtendedFlow, name: string) => flow.step(name, () => name);
const decline = (flow: ExtendedFlow, name: string) => flow.step(name, () => poison('declined'));
const part = define('part', (flow) => succeed(flow, 'pack').then(() => decline(flow, 'ship')));

/** The cleanup is the only work that stands in the way of a plain retry. */
async function refusalAfterCleanup(code: Code): Promise<string> {
  const order = define('order', (flow) => withCleanup(code(flow), () => succeed(flow, 'notify')));
  const test = await testWorkflow([order, part]);
  onTestFinished(() => test.close());
  await test.start('order', { id: 'A', input: null });
  await test.advanceBy(hours(3));
  return test.retry('order', 'A').then(() => 'accepted', String);
}

function loseAnswer(): never {
  throw new Error('the connection was reset');
}

it.each<[string, Code, string]>([
  ['a step in doubt', (flow) => flow.step('charge', loseAnswer), 'step "charge" may have had its effect'],
  [
    'a finished branch',
    (flow) => Promise.all([decline(flow, 'ship'), succeed(flow, 'invoice')]),
    'step "invoice" has finished',
  ],
  [
    'the finished steps of a child',
    (flow) => flow.child('part', null, { id: 'P' }),
    'step "pack" of child "part" "P" has finished',
  ],
])('a refusal says that its `from` also repeats %s', async (_, code, work) => {
  const refusal = await refusalAfterCleanup(code);

  expect(refusal).toContain('may still stand: step "notify" has finished. ');
  expect(refusal.split('. ').at(-1)).toBe(`That "from" also repeats other work: ${work}`);
});

it('a refusal names no other work if its `from` repeats only the list and a declined step', async () => {
  expect(await refusalAfterCleanup((flow) => decline(flow, 'ship'))).toMatch(/"from" to "ship" .* has undone$/);
});
