import { expect, it } from 'vitest';
import {
  deliveryDelayLimitText,
  exclusiveProducerText,
  isProducerConflictText,
  mayBeDeliveryDelayLimitText,
  takenProducerNameText,
} from '../../../../src/core/base/broker-texts.js';
import { SERVER_ERROR_NUMBERS, serverError } from '../../../../src/pulsar/client/network/server-errors.js';

const RECOGNISERS = [mayBeDeliveryDelayLimitText, isProducerConflictText];

const notAllowed = (reason: string): string => serverError('SEND', SERVER_ERROR_NUMBERS.notAllowed, reason).message;

it.each([
  { text: notAllowed('Exceed maximum message size'), recognisedBy: [] },
  { text: notAllowed(''), recognisedBy: [mayBeDeliveryDelayLimitText] },
  { text: deliveryDelayLimitText(1_000), recognisedBy: [mayBeDeliveryDelayLimitText] },
  { text: takenProducerNameText('relay', 'orders'), recognisedBy: [isProducerConflictText] },
  { text: exclusiveProducerText('orders'), recognisedBy: [isProducerConflictText] },
  { text: notAllowed('Reached the subscribe rate limit'), recognisedBy: [] },
])('only its own function recognises $text', ({ text, recognisedBy }) => {
  expect(RECOGNISERS.filter((recognise) => recognise(text))).toEqual(recognisedBy);
});
