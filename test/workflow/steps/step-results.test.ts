// A step's result is complete, or the worker says that it is not.
import { hours } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { problemLog } from '../../support/problem-log.js';

const define = (run: (flow: ExtendedFlow) => Promise<unknown>) =>
  defineWorkflow({ name: 'job', version: 1, input: z.null(), run });

class Answer {
  parts = ['hello'];
  get text() {
    return this.parts.join('');
  }
}

it.each(['text', 'parts'] as const)('blocks at a read of "%s" after a replay only if it is a getter', async (field) => {
  const job = define(async (flow) => {
    const [answer] = await flow.step('ask', () => [new Answer()] as const);
    await flow.sleep('nap', hours(1));
    return [answer[field], Object.keys(answer)];
  });
  await using test = await testWorkflow(job);
  await test.start(job, { id: 'a', input: null });

  const outcome = await test.result(job, 'a').catch(String);

  expect(outcome).toEqual(
    field === 'text' ? expect.stringMatching(/blocked.*"text" of the result of step "ask"/) : [['hello'], ['parts']],
  );
});

it('records no result for a step that caught the error of a nested step, and runs it again once it is corrected', async () => {
  const job = define((flow) =>
    flow.step('agent', () => flow.step('refund', () => 'refunded').catch(() => 'the tool failed')),
  );
  await using test = await testWorkflow(job, { logger: problemLog().logger });
  await test.start(job, { id: 'a', input: null });
  await test.advanceBy(hours(1));
  expect([(await test.describe(job, 'a'))?.status, test.steps]).toEqual(['blocked', ['agent']]);
  await test.restart([define((flow) => flow.step('agent', () => 'refunded'))]);

  expect(await test.result(job, 'a')).toBe('refunded');
});
