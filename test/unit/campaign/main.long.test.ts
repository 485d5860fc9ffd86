// `npm run campaign` as a process: what it refuses and what it prints.
import { expect, it } from 'vitest';
import { runProgram } from '../../support/process/run-node.js';

const campaign = (...args: string[]) => runProgram('test/campaign/main.ts', { args });

it('the campaign command prints the campaign list to stderr and exits with 2 for an unknown name', async () => {
  expect(await campaign('nothing')).toEqual({
    exit: 2,
    stdout: '',
    stderr: expect.stringMatching(/^unknown campaign "nothing"; campaigns are .*wire-cuts/) as string,
  });
});
