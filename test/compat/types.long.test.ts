// Each way to use an export that compiles with a release, under `strict` and `declaration`, still compiles.
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { ROOT } from '../support/repository-root.js';
import { hasCommit } from '../support/workflow/released-package.js';
import { releasesToCheck } from './releases-to-check.js';
import { STABLE_RELEASES, type Release } from './stored-data.js';
import { installDeclarations, type Declarations } from './type-probes/declarations.js';
import { compareTypes } from './type-probes/type-breaks.js';

const CLIENT_METHODS = ['start', 'signalWithStart', 'fork']
  .flatMap((method) => [`WorkflowClient.${method}`, `WorkflowTest.${method}`])
  .concat('WorkflowClient.handle');

/** The uses that cannot compile beside the programs of a later release. The upgrade page has a remedy for each. */
const CONFLICTS: Partial<Record<Release, readonly string[]>> = {
  e8249abd: [
    // Programs of 1.2.0 call `stream` on the handle of a name or a class, and a `HandleOf` lacks that method.
    ...CLIENT_METHODS.flatMap((method) =>
      ['never', 'strings', 'classes'].map((sample) => `${method}<${sample}>: replace the result`),
    ),
    // The result has a sixth type argument, for the streams.
    ...['generic', 'constraints', 'defaults', 'never'].map((sample) => `defineWorkflow<${sample}>: replace the result`),
  ],
};
/** Probes that compile with no release check nothing, so they must stay rare. */
const MAX_INVALID_SHARE = 0.05;

let lab: string;
let current: Declarations;

beforeAll(async () => {
  lab = mkdtempSync(join(tmpdir(), 'pulsework-types-'));
  symlinkSync(join(ROOT, 'node_modules'), join(lab, 'node_modules'), 'junction');
  current = await installDeclarations(lab);
});
afterAll(() => rmSync(lab, { recursive: true, force: true }));

it.for(releasesToCheck(STABLE_RELEASES.slice(1)))(
  'every export of release %s can be passed, received, implemented and re-exported as before',
  async (release, { skip }) => {
    skip(!hasCommit(release), `this clone does not contain commit ${release}`);
    const { breaks, probes, invalid } = await compareTypes(await installDeclarations(lab, release), current);
    const conflicts = CONFLICTS[release] ?? [];

    expect(Object.fromEntries([...breaks].filter(([title]) => !conflicts.includes(title)))).toEqual({});
    expect(conflicts.filter((title) => !breaks.has(title))).toEqual([]);
    expect(invalid.length / probes).toBeLessThan(MAX_INVALID_SHARE);
  },
);
