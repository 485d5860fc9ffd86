// Hiding callback tokens must leave the rest of a response as it is.
import { expect, it } from 'vitest';
import { hideTokens } from '../../../../../src/tools/dashboard/http/hidden-tokens.js';

it.each([39, 40, 41, 42, 43])('a word of %i characters that only looks like base64 is unchanged', (length) => {
  const body = `{"id":"${'z'.repeat(length)}"}`;

  expect(hideTokens(body).toString()).toBe(body);
});
