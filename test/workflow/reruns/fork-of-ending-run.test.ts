// A signal with a start arrives while the run compensates, and so belongs to the next run.
import { minutes } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';

it.each(['fails', 'times out'])('the fork of a run that %s leaves out the signal of the next run', async (end) => {
  const readers: string[] = [];
  const cart = defineWorkflow({
    name: 'cart',
    version: 1,
    input: z.string(),
    idReuse: 'after-end',
    timeoutMs: minutes(10),
    async run(flow, input) {
      const compensate = () => new Promise<void>((resolve) => void test.clock.setTimer(minutes(15), resolve));
      await flow.step('hold', () => 1, { compensate });
      if (end === 'fails' && flow.id === 'a' && input === 'first') throw new Error('out of stock');
      await flow.signal('add');
      await flow.step('read', () => readers.push(`${flow.id} ${input}`));
    },
  });
  const test = await testWorkflow(cart);
  onTestFinished(() => test.close());
  await test.start(cart, { id: 'a', input: 'first' });
  await test.advanceBy(minutes(11));
  await test.signalWithStart(cart, { id: 'a', input: 'second', signal: 'add', payload: 1 });

  await test.fork(cart, 'a', { id: 'b' });
  await test.advanceBy(minutes(30));

  expect(readers).toEqual(['a second']);
});
