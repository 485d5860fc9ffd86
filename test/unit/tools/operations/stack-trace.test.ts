// The order of a stack trace whose last line is not a frame.
import { expect, it } from 'vitest';
import { moveUserFramesFirst } from '../../../../src/tools/operations/stack-trace.js';

const LIBRARY_FRAME = '    at query (/app/node_modules/pg/lib/client.js:1:1)';
const USER_FRAME = '    at async charge (/app/src/billing.ts:42:11)';

it("a last line that is not a frame is not listed among the application's frames", () => {
  const stack = ['Error: declined', LIBRARY_FRAME, USER_FRAME, '    ... 3 more'].join('\n');

  expect(moveUserFramesFirst(stack).split('\n')).toEqual([
    'Error: declined',
    USER_FRAME,
    '  Library frames:',
    LIBRARY_FRAME,
    '    ... 3 more',
  ]);
});
