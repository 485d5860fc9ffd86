// Which keys look as if a field was missing when they were built.
import { expect, it } from 'vitest';
import { hasMissingPart } from '../../../../src/handlers/effects/same-work.js';

it.each([
  'undefined',
  'paid/undefined',
  'paid_null',
  'PaymentReceivedByBank-undefined',
  'NaN:7',
  'paid/[object Object]',
  'paid/',
  'paid-',
  '/7',
  'eu::7',
])('%s has a missing part', (key) => {
  expect(hasMissingPart(key)).toBe(true);
});

it.each([
  'paid/7',
  'evt_3NaNq81',
  'annulled/7',
  'nullable',
  'chat/-100123',
  'https://shop.example/orders/7',
  'paid/V1StGXR8__5jdHi6B-my-',
])('%s is complete', (key) => {
  expect(hasMissingPart(key)).toBe(false);
});
