import { expect, it } from 'vitest';
import { runProgram } from '../support/process/run-node.js';
import { releaseFile } from './stored-data.js';

it('an application written for release 76e3c06c still works with the current operations API and test kit', async () => {
  const { exit, stdout, stderr } = await runProgram(releaseFile('76e3c06c', 'application.ts'));

  expect(exit, stderr).toBe(0);
  expect(JSON.parse(stdout)).toEqual({
    archived: ['early', 'late', 'tested'],
    completed: 1,
    shipped: 'shipped late',
    complete: true,
    tested: 'stubbed',
    asyncapi: '3.0.0',
  });
});
