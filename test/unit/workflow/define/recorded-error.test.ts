// Recognizes the recorded error of a child that never started because another workflow had its id.
import { expect, it } from 'vitest';
import { describeTakenChildId, isChildIdTaken } from '../../../../src/workflow/define/recorded-error.js';

it("an error reports a taken child id only if it has the engine's code as well as its text", () => {
  const error = { name: 'Error', message: describeTakenChildId({ name: 'part', id: 'p' }) };

  expect(isChildIdTaken({ ...error, code: 'WORKFLOW_FAILED' })).toBe(true);
  expect(isChildIdTaken({ ...error, code: 'ILLEGAL_STATE' })).toBe(false);
});
