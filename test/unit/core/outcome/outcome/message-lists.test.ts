// The check of a success's messages. Without it, a bad list would fail during settlement, which retries without a limit.
import { expect, it } from 'vitest';
import { topic, type OutgoingMessage } from '../../../../../src/core/message/topic.js';
import { outcomeProblem, success } from '../../../../../src/core/outcome/outcome.js';

it('a success is invalid if its list of messages has a hole', () => {
  const messages: OutgoingMessage[] = [];
  messages[1] = topic('receipts').message('second');
  expect(outcomeProblem({ ...success(), messages })).toContain('success() expects messages');

  messages[0] = topic('receipts').message('first');
  expect(outcomeProblem({ ...success(), messages })).toBeUndefined();
});
