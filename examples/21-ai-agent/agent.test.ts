// Tests the agent with the mock model, in virtual time.
import { days, seconds } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { expect, it, onTestFinished } from 'vitest';
import { supportAgent, type Refund } from './agent.js';
import { scriptedModel } from './scripted-model.js';

async function startChat() {
  const model = scriptedModel();
  const tokens: string[] = [];
  const refunds: Refund[] = [];
  const agent = supportAgent({
    model,
    findOrder: async () => ({ item: 'lamp', cents: 4200 }),
    askForApproval: async (_refund, token) => void tokens.push(token),
    refund: async (refund) => void refunds.push(refund),
  });
  const test = await testWorkflow(agent);
  onTestFinished(() => test.close());
  await test.start(agent, { id: 'chat-1', input: 'My lamp arrived broken.' });
  await test.advanceBy(seconds(1));
  const answer = (approved: boolean) => test.resolve(tokens[0] ?? '', { approved });
  return { test, model, refunds, answer, result: () => test.result(agent, 'chat-1') };
}

it('an approved refund is paid once, even after a double click', async () => {
  const { model, refunds, answer, result } = await startChat();

  expect([await answer(true), await answer(true)]).toEqual(['accepted', 'repeated']);

  expect(await result()).toMatch(/The money is on its way\.$/);
  expect(refunds).toEqual([{ orderId: 'A-1', cents: 4200 }]);
  expect(model.doStreamCalls).toHaveLength(3);
});

it('the model is told of a declined refund', async () => {
  const { refunds, answer, result } = await startChat();

  await answer(false);

  expect(await result()).toMatch(/not approved\.$/);
  expect(refunds).toEqual([]);
});

it('an approval after two days pays nothing', async () => {
  const { test, refunds, answer, result } = await startChat();

  await test.advanceBy(days(2));

  expect(await answer(true)).toBe('gone');
  expect(await result()).toMatch(/not approved\.$/);
  expect(refunds).toEqual([]);
});
