// A handler that throws something other than an Error is retried, and its dead letter says what was thrown.
import { defineHandler, hours, poison, success } from 'pulsework';
import { testRuntime } from 'pulsework/testing';
import { expect, it, onTestFinished } from 'vitest';
import { problemLog } from '../../support/problem-log.js';

async function deadLetterAfterThrowing(thrown: unknown) {
  let runs = 0;
  const handler = defineHandler({
    name: 'save',
    source: 'orders',
    subscription: 'save',
    redelivery: { maxDeliveries: 3 },
    redact: [/card "[^"]+"/g],
    handle: () => {
      runs++;
      throw thrown;
    },
  });
  const { logger, problems } = problemLog();
  const kit = await testRuntime({ handlers: [handler], logger });
  onTestFinished(() => kit.close());
  await kit.publish('orders', 'A-1');
  await kit.advanceBy(hours(1));
  const [letter] = kit.deadLetters('orders');
  return { runs, reason: letter?.reason, properties: JSON.stringify(letter?.letterProperties), log: problems() };
}

it.each([
  { name: 'a string code', thrown: { message: 'denied', code: '42501' }, text: 'denied (code 42501)' },
  { name: 'a numeric code', thrown: { message: 'denied', code: 0 }, text: 'denied (code 0)' },
  { name: 'an empty code', thrown: { message: 'fetch failed', code: '' }, text: 'fetch failed' },
  { name: 'an empty message', thrown: { message: '', code: 1 }, text: 'an object' },
  { name: 'no code', thrown: { message: 'a private chat line' }, text: 'an object' },
  { name: 'a message that is no string', thrown: { message: { to: 'ann' }, code: 1 }, text: 'an object' },
  {
    name: 'a URL before an address',
    thrown: { message: 'https://crm.example rejected sales@shop.example', code: 1 },
    text: 'https://crm.example rejected sales@shop.example (code 1)',
  },
  {
    name: 'a getter that throws',
    thrown: {
      code: 1,
      get message(): string {
        throw new Error('revoked');
      },
    },
    text: 'an object',
  },
])('a thrown object with $name is reported as "$text"', async ({ thrown, text }) => {
  const { runs, reason, log } = await deadLetterAfterThrowing(thrown);

  expect(runs).toBe(3);
  expect(reason).toBe(`a value that is not an Error was thrown: ${text}`);
  expect(log).toContain(text);
});

it('a thrown poison() is retried like an error, and the dead letter has its reason and the remedy', async () => {
  const { runs, reason } = await deadLetterAfterThrowing(poison('card stolen'));

  expect(runs).toBe(3);
  expect(reason).toContain('the outcome "poison" (card stolen); return it');
});

it('a thrown success(), which has no reason, is reported with the remedy', async () => {
  expect((await deadLetterAfterThrowing(success())).reason).toContain('the outcome "success"; return it');
});

it.each([
  { name: 'object', thrown: { message: 'card "4242424242" declined', code: 1 } },
  { name: 'object that mentions a token', thrown: { message: 'card "4242424242 token=1" declined', code: 1 } },
  { name: 'object with a long message', thrown: { message: `card "${'42'.repeat(3_000)}" declined`, code: 1 } },
  { name: 'outcome', thrown: poison('card "4242424242" declined') },
])('redact applies to the text of a thrown $name', async ({ thrown }) => {
  const { reason, properties, log } = await deadLetterAfterThrowing(thrown);

  expect(reason).toContain('[redacted] declined');
  expect(properties + log).not.toContain('4242424242');
});
