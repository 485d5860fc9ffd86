// Stack traces and JSON errors as an operator reads them.
import { expect, it } from 'vitest';
import { describeJsonSyntaxError } from '../../src/tools/operations/json-input.js';
import { moveUserFramesFirst } from '../../src/tools/operations/stack-trace.js';

const OURS = '    at publish (/app/node_modules/pulsework/dist/publishers.js:1:1)';
const NODE = '    at process.processTicksAndRejections (node:internal/process/task_queues:95:5)';
const USERS = '    at async charge (/app/src/billing.ts:42:11)';

it("userFramesFirst lists the application's frames before those of libraries", () => {
  expect(moveUserFramesFirst(['Error: no', 'second line', OURS, NODE, USERS].join('\n')).split('\n')).toEqual([
    'Error: no',
    'second line',
    USERS,
    '  Library frames:',
    OURS,
    NODE,
  ]);
});

it.each([[['Error: no', USERS, OURS]], [['Error: no', OURS]], [['no frames']]])(
  'userFramesFirst leaves the stack trace %j unchanged',
  (lines) => {
    expect(moveUserFramesFirst(lines.join('\n'))).toBe(lines.join('\n'));
  },
);

it.each([
  ['{\n  "a": 1,\n}', 'line 3, column 1'],
  ['{\n  "a": yes\n}', 'line 2, column 8'],
  ['{"n": 7', 'line 1, column 8'],
  ['', 'line 1, column 1'],
])('jsonProblem reports the syntax error in %j at %s', (text, place) => {
  expect(describeJsonSyntaxError(text)).toContain(`${place}: `);
});
